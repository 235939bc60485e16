//! The size budget: how much the source may grow over a fixed commit.
//!
//! Sizes are bytes without white space and comments, so that neither formatting nor explanations
//! cost anything. Fixtures, the lists of promises and other data are not source.

use super::{File, is_in_any, test_modules};
use crate::source;
use crate::steps::CORE_CRATES;

const BASE_COMMIT: &str = "639d299d";
/// For each total: its name, its bytes at [`BASE_COMMIT`], and the percentage by which it may grow.
const BUDGETS: [(&str, usize, usize); 2] =
    [("code", 5_152_563, 4), ("tests and tools", 6_446_946, 3)];

/// Each group's name and top-level folders. The last group has all other folders.
const GROUPS: [(&str, &[&str]); 6] = [
    ("algorithm crates", &CORE_CRATES),
    ("servers", &["servers"]),
    ("learn, examples", &["learn", "examples"]),
    ("simulator, proof-kit", &["simulator", "proof-kit"]),
    (
        "other tools",
        &["xtask", "test-support", "bench", "fuzz", "proof"],
    ),
    ("drivers and I/O", &[]),
];
/// The groups that are tools.
const TOOLS: [usize; 2] = [3, 4];
/// Folders within a crate that count as its tests.
const TEST_FOLDERS: [&str; 3] = ["/tests/", "/benches/", "/examples/"];

/// Prints the sizes, and returns the findings.
pub(super) fn check(files: &[File]) -> Vec<String> {
    let sizes = measure(files);
    println!("   {:<22}{:>10}{:>10}", "bytes of source", "code", "tests");
    for ((name, _), [code, tests]) in GROUPS.iter().zip(sizes) {
        println!("   {name:<22}{code:>10}{tests:>10}");
    }
    let mut findings = Vec::new();
    for (line, is_over) in compare(totals(&sizes)) {
        if is_over {
            findings.push(line);
        } else {
            println!("   {line}");
        }
    }
    findings
}

/// For each total, a line of the report and whether it exceeds its budget.
fn compare(totals: [usize; 2]) -> [(String, bool); 2] {
    [0, 1].map(|index| {
        let ((name, base, percent), bytes) = (BUDGETS[index], totals[index]);
        let limit = base + base * percent / 100;
        let (is_over, distance) = (bytes > limit, bytes.abs_diff(limit));
        let side = if is_over { "OVER" } else { "below" };
        let budget = format!("the budget of {percent} % more than {BASE_COMMIT}");
        (
            format!("{name}: {bytes} bytes, {distance} {side} {budget}"),
            is_over,
        )
    })
}

fn totals(sizes: &[[usize; 2]]) -> [usize; 2] {
    let mut totals = [0; 2];
    for (group, [code, tests]) in sizes.iter().enumerate() {
        totals[usize::from(TOOLS.contains(&group))] += code;
        totals[1] += tests;
    }
    totals
}

/// The bytes of code and of tests in each group.
fn measure(files: &[File]) -> [[usize; 2]; GROUPS.len()] {
    let test_modules = test_modules(files);
    let mut sizes = [[0; 2]; GROUPS.len()];
    for File { path, text } in files
        .iter()
        .filter(|file| !file.path.contains("/specimens/"))
    {
        let text = match path.rsplit('.').next() {
            Some("rs" | "c" | "h") => without_comments(text),
            Some("py" | "sh" | "bash") => without_lines(text, "#"),
            Some("js") => without_lines(text, "//"),
            Some("lean") => without_lines(&without_lean_blocks(text), "--"),
            _ => continue,
        };
        let is_test = TEST_FOLDERS.iter().any(|folder| path.contains(folder))
            || is_in_any(path, &test_modules);
        let code = if is_test {
            0
        } else {
            bytes(&source::without_tests(&text))
        };

        let top = path.split('/').next().unwrap_or_default();
        let group = GROUPS.iter().position(|(_, tops)| tops.contains(&top));
        let size = &mut sizes[group.unwrap_or(GROUPS.len() - 1)];
        size[0] += code;
        size[1] += bytes(&text) - code;
    }
    sizes
}

fn bytes(text: &str) -> usize {
    text.split_ascii_whitespace().map(str::len).sum()
}

/// Literals become quotes of the same size, so that a brace in one does not end a test module.
fn without_comments(mut rest: &str) -> String {
    let mut code = String::with_capacity(rest.len());
    while !rest.is_empty() {
        let after_name = code.ends_with(|c: char| c.is_alphanumeric() || c == '_');
        let mut length = source::text_length(rest, after_name);
        if length == 0 {
            // Copy everything up to the next byte that can begin a comment or a literal.
            let can_begin = |byte| matches!(byte, b'/' | b'"' | b'\'' | b'b' | b'r');
            let next = rest.bytes().skip(1).position(can_begin);
            length = next.map_or(rest.len(), |at| at + 1);
            code += &rest[..length];
        } else if !rest.starts_with('/') {
            code += &"\"".repeat(bytes(&rest[..length]));
        }
        rest = &rest[length..];
    }
    code
}

/// Only whole lines are dropped, because a marker within a line may be part of a string.
fn without_lines(text: &str, marker: &str) -> String {
    let lines = text.lines().map(str::trim_start);
    lines.filter(|line| !line.starts_with(marker)).collect()
}

fn without_lean_blocks(text: &str) -> String {
    let parts = text.split("-/");
    parts.filter_map(|part| part.split("/-").next()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::style::tests::file;

    #[test]
    fn source_counts_as_code_or_as_tests_and_tools() {
        let inline = "a /* b */ \"// c\" // d\n#[cfg(test)]\nmod e { '}' }\nf";
        for (path, text, expected) in [
            ("quorum/src/a.rs", inline, [7, 21]),
            ("xtask/src/a.rs", inline, [0, 28]),
            ("quorum/tests/a.rs", "a b", [0, 2]),
            ("examples/a/src/b.rs", "a b", [2, 0]),
            ("servers/kv/a.py", "  # a\nb = 1\n", [3, 0]),
            ("proof/A.lean", "/-- a\nb -/ c\n-- d\ne", [0, 2]),
            ("quorum/tests/specimens/a.rs", "a", [0, 0]),
            ("xtask/promises/quorum.txt", "a", [0, 0]),
        ] {
            assert_eq!(totals(&measure(&[file(path, text)])), expected, "{path}");
        }
        let root = file("links/src/main.rs", "#[cfg(test)]\nmod a;");
        assert_eq!(
            totals(&measure(&[root, file("links/src/a.rs", "b")])),
            [0, 18]
        );
    }

    #[test]
    fn one_byte_over_a_budget_is_an_excess() {
        let [code, tests] = [BUDGETS[0].1 * 104 / 100, BUDGETS[1].1 * 103 / 100];
        let excess = |totals| compare(totals).map(|(_, is_over)| is_over);
        assert_eq!(excess([code, tests]), [false, false]);
        assert_eq!(excess([code + 1, tests]), [true, false]);
        assert_eq!(excess([code, tests + 1]), [false, true]);
    }
}
