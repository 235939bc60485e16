//! Finds what would fail when a block is pasted into a Mac's shells: an interactive zsh with its
//! default options, or bash 3.2.
//!
//! It reads the blocks of all pages and doc comments, and follows quotes and here-documents. It
//! cannot see what a command puts into a variable, or whether a pattern will match a file.

use std::collections::BTreeSet;

use super::{Files, markdown};

const LANGUAGES: [&str; 5] = ["sh", "bash", "zsh", "shell", "console"];
/// In zsh these variables are read-only, or change how the shell works.
const SPECIAL_NAMES: &str = "aliases argv cdpath commands fpath functions history manpath modules \
                             options parameters path pipestatus prompt signals status watch";
/// zsh takes one of these after `$name:` as a modifier of the value.
const MODIFIERS: &str = "aAcefFghlPqQrstuwW&";
/// Texts outside quotes that do not work in both shells, and what to do.
const UNPORTABLE: [(&str, &str); 8] = [
    (
        " alias ",
        "zsh ignores an alias that is pasted with its use; write a function",
    ),
    (
        " source <(",
        "bash 3.2 reads nothing from it; write eval \"$(...)\"",
    ),
    (
        " . <(",
        "bash 3.2 reads nothing from it; write eval \"$(...)\"",
    ),
    (" mapfile ", "only bash 4 has it; write a loop"),
    (" readarray ", "only bash 4 has it; write a loop"),
    (
        " declare -A ",
        "bash 3.2 has no associative arrays; write `case`",
    ),
    ("|&", "bash 3.2 lacks it; write 2>&1 |"),
    ("&>>", "bash 3.2 lacks it; write >> FILE 2>&1"),
];

pub(super) fn findings(files: &Files) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in files {
        let page = match path.rsplit('.').next() {
            Some("md") => text,
            Some("rs") => &doc_comments(text),
            _ => continue,
        };
        // A reader pastes all blocks of a page into one shell.
        let mut reader = Reader::default();
        for block in markdown::blocks(page) {
            let is_pasted = LANGUAGES.contains(&block.language)
                || block.language == "text" && block.code.starts_with("cargo ");
            if is_pasted {
                let faults = reader.faults(&block.code).into_iter();
                findings.extend(faults.map(|fault| format!("{path}:{}: {fault}", block.line)));
            }
        }
    }
    findings
}

/// The doc comments of a source file, with an empty line for each other one.
fn doc_comments(source: &str) -> String {
    let lines = source.lines().map(|line| {
        let line = line.trim_start();
        let text = line.strip_prefix("//!").or(line.strip_prefix("///"));
        text.unwrap_or_default()
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[derive(Default)]
struct Reader {
    /// The open quotes and parentheses, of which the last is the innermost.
    open: Vec<char>,
    /// The variables that were assigned a text with a space.
    lists: BTreeSet<String>,
}

impl Reader {
    fn faults(&mut self, code: &str) -> Vec<String> {
        let (mut lines, mut faults) = (code.lines(), Vec::new());
        self.open.clear();
        while let Some(line) = lines.next() {
            if let Err(advice) = self.line(line) {
                faults.push(format!("`{}`: {advice}", line.trim()));
                self.open.clear();
            }
            if let Some(end) = here_document_end(line) {
                lines.find(|line| line.trim() == end);
            }
        }
        faults
    }

    fn line(&mut self, line: &str) -> Result<(), &'static str> {
        // The space lets the first word begin like any other.
        let line = format!(" {line} ");
        let (mut rest, mut starts_word) = (line.as_str(), false);
        while let Some(character) = rest.chars().next() {
            let mut after = &rest[character.len_utf8()..];
            match (self.open.last(), character) {
                (Some('\''), '\'') | (Some('"'), '"') | (Some('('), ')') => _ = self.open.pop(),
                (Some('\''), _) => {}
                (_, '\\') => after = without_first(after),
                (_, '$') => after = self.expansion(after)?,
                (_, '!') if !after.starts_with([' ', '=', '(']) => {
                    return Err("`!` recalls an earlier command; put it in single quotes");
                }
                (Some('"'), _) => {}
                (_, '\'' | '"' | '(') => self.open.push(character),
                _ => self.unquoted(rest, starts_word)?,
            }
            starts_word = " \t;&|(".contains(character);
            rest = after;
        }
        Ok(())
    }

    /// Checks the beginning of `rest`, which is outside quotes.
    fn unquoted(&mut self, rest: &str, starts_word: bool) -> Result<(), &'static str> {
        let starts_with = |texts: &[&str]| texts.iter().any(|it| rest.starts_with(it));
        if let Some((_, advice)) = UNPORTABLE.iter().find(|it| rest.starts_with(it.0)) {
            return Err(advice);
        }
        // These are tests, the last pattern of `case`, and the files of one kind.
        if rest.starts_with(['?', '[', '*']) && !starts_with(&["[ ", "[[ ", "*)", "*."]) {
            return Err("zsh fails if a pattern matches no file; quote the word");
        }
        if !starts_word {
            return Ok(());
        }
        if rest.starts_with('#') {
            return Err("zsh passes a comment on as arguments; say it in the prose");
        }
        if rest.starts_with('=') && !rest.starts_with("= ") {
            return Err("zsh takes `=word` as the path of a program; quote the word");
        }
        let (name, after) = split_name(rest.trim_prefix("for "));
        let is_assigned = after.starts_with('=') || rest.starts_with("for ");
        if is_assigned && SPECIAL_NAMES.split(' ').any(|it| it == name) {
            return Err("that variable is special in zsh; choose another name");
        }
        for (start, quote) in [("=\"", '"'), ("='", '\'')] {
            let value = after
                .strip_prefix(start)
                .and_then(|it| it.split(quote).next());
            if value.is_some_and(|it| it.contains(' ') && !it.starts_with("$(")) {
                self.lists.insert(name.into());
            }
        }
        Ok(())
    }

    /// Checks the text after a `$`, and returns what follows the expansion.
    fn expansion<'a>(&mut self, text: &'a str) -> Result<&'a str, &'static str> {
        if text.starts_with("((") {
            return Ok(text.split_once("))").unwrap_or_default().1);
        }
        if let Some(command) = text.strip_prefix('(') {
            self.open.push('(');
            return Ok(command);
        }
        let (name, after) = split_name(text.trim_prefix('{'));
        if self.lists.contains(name) && self.open.last() != Some(&'"') {
            return Err("zsh does not split a variable into words; write a function");
        }
        if after.starts_with('[') && !after.starts_with("[@]") {
            return Err("zsh takes `[` as an index, and counts from 1; use no index");
        }
        if text.starts_with('{') {
            return Ok(text.split_once('}').unwrap_or_default().1);
        }
        if name.is_empty() {
            return Ok(text.trim_prefix(['?', '!', '*', '#', '$']));
        }
        match after.strip_prefix(':') {
            Some(after) if after.starts_with(|it| MODIFIERS.contains(it)) => {
                Err("zsh takes the letter after `$name:` as a modifier; write ${name}")
            }
            _ => Ok(after),
        }
    }
}

/// The line that ends the here-document which this line begins.
fn here_document_end(line: &str) -> Option<&str> {
    let (_, rest) = line.split_once("<<")?;
    let (end, _) = split_name(rest.trim_start_matches(['-', ' ', '\'', '"']));
    (!end.is_empty()).then_some(end)
}

fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    text.split_at(end.unwrap_or(text.len()))
}

fn without_first(text: &str) -> &str {
    text.strip_prefix(|_| true).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_file(path: &str, text: &str) -> String {
        findings(&Files::from([(path.into(), text.into())])).join("\n")
    }

    fn of_block(code: &str) -> String {
        of_file("a.md", &format!("```sh\n{code}\n```\n"))
    }

    #[test]
    fn each_difference_between_the_shells_is_found() {
        for (code, advice) in [
            ("cargo test   # it's quick", "comment"),
            ("# First:\ncargo test", "comment"),
            ("cat <<'END'\nx\nEND\nls # all", "comment"),
            ("cat <<< x\nls # all", "comment"),
            ("curl host/keys?local=true", "pattern"),
            ("pip install celery[redis]", "pattern"),
            ("cargo test --test loom_*", "pattern"),
            ("echo \"$(curl host/a?b)\"", "pattern"),
            ("echo \"hello!world\"", "earlier command"),
            ("[ a == b ]", "path of a program"),
            ("curl $host:http", "modifier"),
            ("echo \"$image:latest\"", "modifier"),
            ("echo ${ids[0]}", "index"),
            ("status=$(kv status)", "special"),
            ("for path in a b; do ls; done", "special"),
            ("key=\"-newkey ec\"\nopenssl req $key", "split"),
            ("ids='1 2'\n```\n```sh\nkill ${ids}", "split"),
            ("alias board='cargo run'", "alias"),
            ("source <(kv completions bash)", "bash 3.2"),
            ("kv serve |& tee log", "bash 3.2"),
        ] {
            assert!(of_block(code).contains(advice), "{code}");
        }
    }

    #[test]
    fn what_both_shells_read_alike_passes() {
        for code in [
            "curl 'host/a?b=[1]#c' -d \"x # y?\" a#b \\?",
            "cat > a.rs <<'END'\n#![no_main]\nEND",
            "[ ! -e a ] || [ $? = 1 ] || [ $# != 0 ] && kill $!",
            "kv --listen $host:7001 --peer ${host}:http --id $((2 * n)) ${a:-b} ${#a}",
            "name='a b'\necho \"$name\" \"$(basename \"$name\")\"",
            "new=\"$(mktemp -d)\"\ncd $new",
            "run --path=a *.elf \"${all[@]}\"",
        ] {
            assert_eq!(of_block(code), "");
        }
    }

    #[test]
    fn pages_and_doc_comments_are_read_but_output_is_not() {
        for (path, text) in [
            ("a.md", "\n```console\n$ ls # all\n```\n"),
            ("a.md", "\n```text\ncargo run -- [COUNT]\n```\n"),
            ("a.rs", "\n//! ```sh\n//! ls # all\n//! ```\n"),
            ("a.rs", "\n    /// ```sh\n    /// ls # all\n    /// ```\n"),
        ] {
            assert!(of_file(path, text).starts_with(&format!("{path}:2: ")));
        }
        for text in ["```console\n$ ls\n# 1?\n```\n", "```text\n# 1?\n```\n"] {
            assert_eq!(of_file("a.md", text), "");
        }
    }
}
