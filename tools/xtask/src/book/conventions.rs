//! Finds tables that do not render, releases that are named by their commits, and libraries whose
//! rustdoc does not show which feature an item needs.

use super::Files;
use crate::upgrade::RELEASES;

/// The one page that maps the numbers of releases to commits.
const TABLE_OF_RELEASES: &str = "docs/releases.md";
/// The length of git's shortest usual abbreviation.
const HASH_DIGITS_MIN: usize = 7;
/// docs.rs sets `docsrs`, and has the nightly compiler that the labels need.
const FEATURE_LABELS: &str = "#![cfg_attr(docsrs, feature(doc_cfg))]";

/// `libraries` has the folders of the libraries.
pub(super) fn findings(files: &Files, libraries: &[String]) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in files {
        if is_unrendered(path, text) {
            findings.push(format!("{path}: the book cannot render it; make it a page"));
        }
        for (index, line) in text.lines().enumerate() {
            if is_prose(path, line)
                && let Some(release) = line.split(' ').find_map(release_of)
            {
                let number = index + 1;
                findings.push(format!("{path}:{number}: say \"release {release}\""));
            }
        }
    }
    for folder in libraries {
        let root = format!("{folder}/src/lib.rs");
        let text = files.get(&root).map_or("", String::as_str);
        if !text.lines().any(|line| line == FEATURE_LABELS) {
            findings.push(format!("{root}: add {FEATURE_LABELS}"));
        }
    }
    findings
}

/// Whether this is a CSV file in the manual, or a text file there with a heading or a table.
fn is_unrendered(path: &str, text: &str) -> bool {
    let is_markdown = |line: &str| line.starts_with("# ") || line.starts_with("|--");
    let is_in_manual = path.split('/').any(|folder| folder == "docs");
    is_in_manual
        && (path.ends_with(".csv") || path.ends_with(".txt") && text.lines().any(is_markdown))
}

fn is_prose(path: &str, line: &str) -> bool {
    if path.ends_with(".rs") {
        line.trim_start().starts_with("//")
    } else {
        super::is_page(path) && path != TABLE_OF_RELEASES
    }
}

/// The number of the release whose hash this word is. A file's name may contain a hash.
fn release_of(word: &str) -> Option<usize> {
    let word = word.trim_matches(|c: char| c.is_ascii_punctuation());
    if word.len() < HASH_DIGITS_MIN {
        return None;
    }
    let index = RELEASES.iter().position(|hash| hash.starts_with(word))?;
    Some(index + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The findings of a sound repository with this file. `HASH` stands for that of release 2.
    fn with(path: &str, text: &str) -> String {
        let files = [("a/src/lib.rs", FEATURE_LABELS), (path, text)];
        let hash = &RELEASES[1][..8];
        let files = files.map(|(path, text)| (path.into(), text.replace("HASH", hash)));
        findings(&files.into(), &["a".into()]).join("\n")
    }

    #[test]
    fn each_broken_convention_is_found() {
        for (path, text, finding) in [
            ("docs/a.txt", "| a |\n|---|\n", "make it a page"),
            ("a/docs/a.txt", "# Results\n", "make it a page"),
            ("docs/data/a.csv", "a,b\n", "make it a page"),
            ("docs/a.md", "\nSince `HASH`.", "a.md:2: say \"release 2\""),
            ("a/src/b.rs", "    /// (commit HASH)", "say \"release 2\""),
            ("a/src/lib.rs", "#![no_std]", FEATURE_LABELS),
        ] {
            assert!(with(path, text).contains(finding), "{path}");
        }
    }

    #[test]
    fn fixtures_code_and_the_table_of_releases_pass() {
        for (path, text) in [
            (TABLE_OF_RELEASES, "| 2 | HASH |"),
            ("docs/a.md", "It is a file, `HASH.bin`."),
            ("a/src/b.rs", "let commit = \"HASH\";"),
            ("a/tests/answers.txt", "# A comment\n"),
        ] {
            assert_eq!(with(path, text), "");
        }
    }
}
