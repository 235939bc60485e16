//! An example's loop handles snapshots, because people copy it.
//!
//! A loop that picks only the commands out of `Committed` diverges at the first snapshot. One that
//! drops the result of Raft's `handle_frame` loses the snapshot's chunks. The compiler warns of
//! neither. The examples are the Rust blocks of pages and doc comments, and the programs in the
//! folders `examples` and `learn`.

use super::{File, numbered};

const VARIANT: &str = "Committed::";
const RECEIVE: &str = ".handle_frame(";

pub(super) fn check(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| file.text.contains("Committed")) {
        let lines = example_lines(file);
        let has = |text: &str| lines.iter().any(|(_, line)| line.contains(text));
        let is_raft_loop = has("poll_committed(") && file.text.contains("raft_core");
        for (at, (number, line)) in lines.iter().enumerate() {
            let mut report = |what: &str| findings.push(format!("{}:{number}: {what}", file.path));
            if line.contains(VARIANT) && is_partial(&lines[at..]) {
                report("match `Committed` exhaustively, or a snapshot is skipped");
            }
            if is_raft_loop && line.contains(RECEIVE) && is_dropped(&lines, at) {
                report("handle the snapshot chunk that `handle_frame` returns");
            }
            if line.contains("Committed::Snapshot") && !has(RECEIVE) {
                report("show `handle_frame` too, which returns the snapshot's chunks");
            }
        }
    }
    findings
}

/// The lines of the file's examples with their numbers, without comments.
fn example_lines(file: &File) -> Vec<(usize, &str)> {
    let is_in = |name: &str| file.path.split('/').any(|folder| folder == name);
    let (is_page, is_source) = (file.path.ends_with(".md"), file.path.ends_with(".rs"));
    let is_program = is_source && (is_in("examples") || is_in("learn")) && !is_in("tests");

    let (mut lines, mut is_in_block) = (Vec::new(), false);
    for (number, line) in numbered(&file.text) {
        let marks = ["///", "//!"].into_iter().filter(|_| is_source);
        let mut comments = marks.filter_map(|mark| line.trim_start().strip_prefix(mark));
        let code = match comments.next().or(is_page.then_some(line)) {
            Some(text) if text.trim_start().starts_with("```") => {
                is_in_block = !is_in_block;
                None
            }
            Some(text) => is_in_block.then_some(text),
            None => is_program.then_some(line),
        };
        let code = code.and_then(|code| code.split("//").next());
        lines.extend(code.map(|code| (number, code.trim_end())));
    }
    lines
}

/// Whether the pattern in the first line is tested alone, or is an arm beside a wildcard.
fn is_partial(lines: &[(usize, &str)]) -> bool {
    let line = lines[0].1;
    let before = line.split(VARIANT).next().unwrap_or_default();
    let is_alone =
        before.contains("matches!") || (before.contains("let ") && !before.contains('='));

    let indent = |line: &str| line.len() - line.trim_start().len();
    let arms = lines.iter().map(|(_, line)| *line);
    let mut arms = arms.take_while(|arm| arm.is_empty() || indent(arm) >= indent(line));
    let is_wildcard = |arm: &str| {
        let pattern = arm.trim_start().split(' ').next();
        indent(arm) == indent(line) && matches!(pattern, Some("_" | "Some(_)"))
    };
    is_alone || (line.contains("=>") && arms.any(is_wildcard))
}

/// Whether the statement around this line ends without a use of its value.
fn is_dropped(lines: &[(usize, &str)], at: usize) -> bool {
    let is_end = |(_, line): &(usize, &str)| line.is_empty() || line.ends_with([';', '{', '}']);
    let first = lines[..at].iter().rposition(is_end).map_or(0, |it| it + 1);
    let last = lines[at..].iter().find(|line| is_end(line));
    let head = lines[first].1.trim_start();
    let is_used =
        head.starts_with("return ") || (head.starts_with("let ") && !head.starts_with("let _"));
    last.is_some_and(|(_, line)| line.ends_with(';')) && !is_used
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOUND: &str = "use raft_core::Committed;
if let Some(chunk) = raft.handle_frame(now, from, frame)? {
}
while let Some(committed) = raft.poll_committed() {
    match committed {
        Committed::Command(entry) => apply(entry),
        Committed::Snapshot(it) => load(it),
    }
}
";

    fn count(path: &str, text: String) -> usize {
        let path = path.to_owned();
        check(&[File { path, text }]).len()
    }

    /// The findings for this code in a page, in a doc comment and in a program.
    fn counts(code: &str) -> [usize; 3] {
        let block = format!("```rust\n{code}```\n");
        let comment = block.lines().map(|it| format!("/// {it}\n")).collect();
        [
            count("a/README.md", block),
            count("a/src/lib.rs", comment),
            count("a/examples/b.rs", code.to_owned()),
        ]
    }

    #[test]
    fn each_way_to_skip_a_snapshot_is_found_in_each_kind_of_example() {
        assert_eq!(counts(SOUND), [0; 3]);
        let receive = "if let Some(chunk) = raft.handle_frame(now, from, frame)? {\n}";
        for (sound, wrong) in [
            ("match committed {", "if let Committed::Command(it) = it {"),
            ("Some(committed)", "Some(Committed::Command(entry))"),
            ("match committed {", "matches!(it, Committed::Command(_));"),
            ("Committed::Snapshot(it)", "_"),
            (receive, "raft.handle_frame(now, from, frame)?;"),
            (receive, "let _ = raft\n.handle_frame(now, from, frame);"),
            (receive, "// Call raft.handle_frame(now, from, frame) here."),
        ] {
            assert_eq!(counts(&SOUND.replace(sound, wrong)), [1; 3], "{wrong}");
        }
    }

    #[test]
    fn prose_tests_and_the_code_of_libraries_are_no_examples() {
        for path in ["a/README.md", "a/src/lib.rs", "examples/a/tests/b.rs"] {
            let text = "if let Committed::Command(entry) = committed {";
            assert_eq!(count(path, text.to_owned()), 0, "{path}");
        }
    }
}
