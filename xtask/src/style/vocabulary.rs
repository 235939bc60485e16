//! Keeps private jargon out of Markdown prose, comments and file names.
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

/// Words that are ordinary in a sentence, but were private terms in the names of files.
const JARGON_IN_NAMES: [&str; 8] = [
    "baton", "calm", "deed", "letter", "life", "medium", "story", "wish",
];

/// Released crates, modules and commands, and the fixtures, which never change.
const RELEASED_PATHS: [&str; 13] = [
    "examples/medium/",
    "xtask/promises/commands/medium.txt",
    "proof-kit/src/law.rs",
    "proof-kit/src/storm",
    "proof-kit/src/story.rs",
    "proof-kit/src/draw/story.rs",
    "simulator/museum/",
    "simulator/src/museum",
    "simulator/src/topology/sabotage.rs",
    "simulator/src/world/sabotage.rs",
    "simulator/src/command/museum.rs",
    "tests/specimens/",
    "fuzz/corpus/",
];

pub(super) fn check(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for File { path, text } in files {
        findings.extend(jargon_in_name(path).map(|word| format!("{path}: rename \"{word}\"")));
        let prose = match path.rsplit_once('.') {
            Some((_, "md")) => prose(text),
            Some((_, "rs")) => prose(&comments(text)),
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

fn jargon_in_name(path: &str) -> impl Iterator<Item = &str> {
    let is_released = RELEASED_PATHS.iter().any(|it| path.contains(it));
    let words = path.split(|c: char| !c.is_alphabetic());
    words.filter(move |word| {
        let singular = word.trim_end_matches('s');
        !is_released && (JARGON_IN_NAMES.contains(&singular) || jargon(word).next().is_some())
    })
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

/// The comments of Rust source. Line numbers stay the same.
fn comments(source: &str) -> String {
    let comment = |line| match str::split_once(line, "//") {
        Some((code, text)) if code.matches('"').count() % 2 == 0 => text,
        _ => "",
    };
    source.lines().map(comment).collect::<Vec<_>>().join(
        "
",
    )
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
        let text =
            "`kv\nstorm`, [mutation-testing.md](#museum), <!-- laws -->, a flaw, retry storms";
        assert!(findings("a.md", text).is_empty());
    }

    #[test]
    fn comments_are_checked_but_not_code() {
        let text = "/// A law.\nfn office() {}\nlet a = \"// storm\";\nlet b; // Patience.\n";
        let expected = [
            "a.rs:1: for \"law\" write invariant",
            "a.rs:4: for \"patience\" write timeout",
        ];
        assert_eq!(findings("a.rs", text), expected);
    }

    #[test]
    fn file_names_are_checked_unless_they_are_released() {
        let expected = ["a/driver_letters.rs: rename \"letters\""];
        assert_eq!(findings("a/driver_letters.rs", ""), expected);
        assert_eq!(findings("a/laws/b.rs", "").len(), 1);
        assert!(findings("proof-kit/src/law.rs", "").is_empty());
    }
}
