//! Examples show today's API. The step `clippy` refuses a deprecated call, and this check refuses
//! the attribute that would hide one, unless the example is listed as superseded.

use std::path::Path;

use super::{File, contains_word, text_of};

const SUPERSEDED: &str = "docs/superseded.md";

pub(super) fn check(files: &[File]) -> Vec<String> {
    let superseded = superseded_paths(text_of(files, SUPERSEDED));
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| is_example(&file.path)) {
        let is_superseded = superseded
            .iter()
            .any(|path| Path::new(&file.path).starts_with(path));
        if !is_superseded && let Some(line) = line_that_allows_deprecated(&file.text) {
            findings.push(format!(
                "{}:{line}: an example allows deprecated calls; use their replacements, or link \
                 it in the first column of {SUPERSEDED}",
                file.path
            ));
        }
    }
    findings
}

/// The tests of an example may exercise released calls.
fn is_example(path: &str) -> bool {
    let is_in = |folder| path.split('/').any(|part| part == folder);
    path.ends_with("README.md") || path.ends_with(".rs") && is_in("examples") && !is_in("tests")
}

/// The targets of the links in the table's first column. A crate's README or root module stands for
/// the whole crate.
fn superseded_paths(page: &str) -> Vec<&str> {
    let cells = page.lines().filter_map(|row| row.split('|').nth(1));
    let links = cells.flat_map(|cell| cell.split("](../").skip(1));
    let paths = links.filter_map(|rest| rest.split(')').next());
    paths.map(widen_to_crate).collect()
}

fn widen_to_crate(path: &str) -> &str {
    let roots = ["/README.md", "/src/lib.rs", "/src/main.rs"];
    let folder = roots.iter().find_map(|root| path.strip_suffix(root));
    folder.unwrap_or(path)
}

fn line_that_allows_deprecated(text: &str) -> Option<usize> {
    let mut lists = text
        .match_indices("allow(")
        .chain(text.match_indices("expect("));
    let (start, _) = lists.find(|&(start, _)| {
        // The names of the lints end where the reason begins.
        let lints = text[start..].split([')', '"']).next().unwrap_or_default();
        contains_word(lints, "deprecated") || contains_word(lints, "warnings")
    })?;
    Some(text[..start].matches('\n').count() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::style::tests::file;

    const PAGE: &str = "| [old](../examples/old/README.md), [a](../x/examples/a.rs) \
                        | text | [new](../examples/new/README.md) |";

    fn findings(path: &str, text: &str) -> Vec<String> {
        check(&[file(SUPERSEDED, PAGE), file(path, text)])
    }

    #[test]
    fn only_superseded_examples_may_allow_deprecated_calls() {
        for (path, expected) in [
            ("examples/new/src/main.rs", 1),
            ("examples/older/src/main.rs", 1),
            ("x/examples/b.rs", 1),
            ("x/README.md", 1),
            ("examples/old/src/node.rs", 0),
            ("x/examples/a.rs", 0),
            ("examples/new/tests/all.rs", 0),
            ("x/src/lib.rs", 0),
        ] {
            assert_eq!(
                findings(path, "#![allow(deprecated)]").len(),
                expected,
                "{path}"
            );
        }
    }

    #[test]
    fn attribute_is_found_in_any_form_and_prose_is_not() {
        for text in [
            "\n#[expect(deprecated, reason = \"old\")]",
            "\n#[allow(\n    unused,\n    deprecated\n)]",
            "\n#![cfg_attr(unix, allow(warnings))]",
        ] {
            assert!(findings("examples/a.rs", text)[0].starts_with("examples/a.rs:2:"));
        }
        let prose = "#[allow(unused, reason = \"deprecated\")] a.expect(\"deprecated\")";
        assert_eq!(findings("examples/a.rs", prose), [""; 0]);
    }
}
