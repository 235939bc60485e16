//! Keeps private jargon out of Markdown prose and `--help`.
//!
//! Only words without an everyday use in these texts are listed. Released commands and identifiers
//! keep their names, so code spans, code blocks, link targets and HTML comments are exempt.

use super::File;

/// Each phrase, and what to write instead. A plural with `s` is found too.
const JARGON: [(&str, &str); 15] = [
    ("anew", "again, restart or rewrite"),
    ("embedder", "application"),
    ("law", "invariant"),
    ("museum", "mutation testing"),
    ("office", "leadership"),
    ("patience", "timeout"),
    ("proof room", "test harness"),
    ("reluctance", "election priority"),
    ("sabotage", "injected fault"),
    ("small world", "bounded model"),
    ("specimen", "fixture"),
    ("storm", "simulation with fault injection"),
    ("stranger", "non-member"),
    ("under way", "in flight"),
    ("whoever", "the subject, such as \"a node that\""),
];

/// Terms of the field that contain one of those words.
const ESTABLISHED: [&str; 4] = ["retry storm", "little's law", "power law", "merge law"];

/// The delimiters of what is not prose.
const EXEMPT: [(&str, &str); 4] = [("```", "```"), ("`", "`"), ("](", ")"), ("<!--", "-->")];

/// The derives with which clap turns doc comments into help.
const CLAP_DERIVES: [&str; 4] = ["Parser", "Args", "Subcommand", "ValueEnum"];

pub(super) fn check(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for File { path, text } in files {
        let prose = match path.rsplit_once('.') {
            Some((_, "md")) => prose(text),
            Some((_, "rs")) => prose(&help(text)),
            _ => continue,
        };
        for (line, number) in prose.lines().zip(1..) {
            for (phrase, usual) in jargon(line) {
                findings.push(format!("{path}:{number}: for \"{phrase}\" write {usual}"));
            }
        }
    }
    findings
}

fn jargon(line: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let mut line = line.to_lowercase();
    for term in ESTABLISHED {
        line = line.replace(term, "_");
    }
    // A path or an identifier counts as one word.
    let words = line.split(|c: char| !c.is_alphanumeric() && !"_-/.".contains(c));
    let words = words.map(|word| word.trim_end_matches('.').trim_end_matches('s'));
    let words = format!(" {} ", words.collect::<Vec<_>>().join(" "));
    JARGON
        .into_iter()
        .filter(move |(phrase, _)| words.contains(&format!(" {phrase} ")))
}

/// The text without its exempt parts. Line numbers stay the same.
fn prose(mut text: &str) -> String {
    let mut prose = String::new();
    while let Some(next) = text.chars().next() {
        let exempt = EXEMPT
            .into_iter()
            .find_map(|(open, close)| text.strip_prefix(open)?.split_once(close));
        if let Some((inside, rest)) = exempt {
            prose.push(' ');
            prose.extend(inside.matches('\n'));
            text = rest;
        } else {
            prose.push(next);
            text = &text[next.len_utf8()..];
        }
    }
    prose
}

/// The doc comments on and inside top-level clap types. Line numbers stay the same.
fn help(source: &str) -> String {
    let lines: Vec<&str> = source.lines().collect();
    let mut help = String::new();
    let ends_item = |line: &&str| !line.starts_with([' ', '/']) && line.ends_with(['}', ';']);
    for item in lines.split_inclusive(ends_item) {
        let derives = item.iter().filter(|line| line.starts_with("#[derive("));
        let mut names = derives.flat_map(|line| line.split(|c: char| !c.is_alphabetic()));
        let is_clap = names.any(|name| CLAP_DERIVES.contains(&name));
        for line in item {
            let comment = line.trim_start().strip_prefix("///").filter(|_| is_clap);
            help.push_str(comment.unwrap_or_default());
            help.push('\n');
        }
    }
    help
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(path: &str, text: &str) -> Vec<String> {
        let (path, text) = (path.to_owned(), text.to_owned());
        check(&[File { path, text }])
    }

    #[test]
    fn jargon_in_prose_is_reported_with_its_line() {
        let expected = [
            "a.md:4: for \"law\" write invariant",
            "a.md:5: for \"under way\" write in flight",
        ];
        let text = "```\nlaw\n```\n**Laws** hold.\r\nIt is under way.";
        assert_eq!(findings("a.md", text), expected);
    }

    #[test]
    fn names_and_established_terms_are_accepted() {
        let text = "`kv\nstorm`, [museum.md](#museum), <!-- laws -->, a flaw, retry storms";
        assert!(findings("a.md", text).is_empty());
    }

    #[test]
    fn only_comments_that_become_help_are_checked() {
        let text = "/// A storm.\nstruct A;\n/// A law.\n#[derive(clap::Args)]\nstruct B {\n    \
                    /// Patience.\n    office: u8,\n}\n/// A storm.\nfn c() {}\n";
        let expected = [
            "a.rs:3: for \"law\" write invariant",
            "a.rs:6: for \"patience\" write timeout",
        ];
        assert_eq!(findings("a.rs", text), expected);
    }
}
