//! Each "yes" in the table of guarantees has tests that CI runs, on Paxos too where that exists.

use std::collections::BTreeMap;

use anyhow::Result;

use super::{File, text_of};

const PAGE: &str = "docs/guarantees.md";
const LIST: &str = "tools/xtask/promises/guarantees.toml";
const TESTS: &str = "drivers/raft-driver/tests";
const C_TESTS: &str = "raft-c/tests/";

const RAFT: &[&str] = &["all"];
const BOTH: &[&str] = &["all", "on_paxos"];
/// The list's name for each column of the table, and the test programs that must have its tests.
const COLUMNS: [(&str, &[&str]); 5] = [
    ("memory", BOTH),
    ("database", BOTH),
    ("host", RAFT),
    ("node", BOTH),
    ("runner", RAFT),
];

/// The names of the tests, by row and column.
type List = BTreeMap<String, BTreeMap<String, Vec<String>>>;

pub(super) fn check(files: &[File]) -> Result<Vec<String>> {
    let mut list: List = toml::from_str(text_of(files, LIST))?;
    let mut findings = Vec::new();
    for line in text_of(files, PAGE).lines() {
        let Some((row, cells)) = line.strip_prefix("| ").and_then(|it| it.split_once(". ")) else {
            continue;
        };
        let mut listed = list.remove(row).unwrap_or_default();
        for (cell, (column, programs)) in cells.split(" | ").skip(1).zip(COLUMNS) {
            let tests = listed.remove(column).unwrap_or_default();
            if cell.starts_with("yes") && tests.is_empty() {
                findings.push(format!("{LIST}: row {row} has no test for `{column}`"));
            }
            for test in tests.iter().filter(|test| !runs(files, programs, test)) {
                findings.push(format!(
                    "{LIST}: `{test}` is missing or ignored in one of {programs:?}"
                ));
            }
        }
    }
    let unknown = list.into_keys();
    findings.extend(unknown.map(|row| format!("{PAGE}: row {row} is missing")));
    Ok(findings)
}

/// Whether each of these programs has the test. An item inside `raft_only!` is indented, so the
/// patterns begin with a line break.
fn runs(files: &[File], programs: &[&str], test: &str) -> bool {
    let Some((modules, name)) = test.rsplit_once("::") else {
        return false;
    };
    if modules == "c" {
        // A function that is defined and never called does not compile there.
        let definition = format!("\nstatic void {name}(void)");
        let mut sources = files.iter().filter(|file| file.path.starts_with(C_TESTS));
        return sources.any(|file| file.text.contains(&definition));
    }

    let text = |path: &str| text_of(files, &format!("{TESTS}{path}.rs"));
    let (mut parents, mut path) = (Vec::new(), String::new());
    parents.extend(programs.iter().map(|program| text(&format!("/{program}"))));
    for module in modules.split("::") {
        let declarations = ["", "pub(crate) "].map(|it| format!("\n{it}mod {module};"));
        let declares = |parent: &&str| declarations.iter().any(|it| parent.contains(it));
        if !parents.iter().all(declares) {
            return false;
        }
        path = format!("{path}/{module}");
        parents = vec![text(&path)];
    }

    let Some((before, _)) = text(&path).split_once(&format!("\nfn {name}(")) else {
        return false;
    };
    let attributes = before.rsplit("\n\n").next().unwrap_or_default();
    let mut attributes = attributes.lines().filter(|line| line.starts_with("#["));
    attributes.clone().any(|it| it == "#[test]")
        && attributes.all(|it| it == "#[test]" || it == "#[slow]")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::style::tests::file;

    fn findings(list: &str, on_paxos: &str, module: &str) -> usize {
        let files = [
            file(
                PAGE,
                "| 1. It holds. | yes | yours | yours | yours | yours |",
            ),
            file(LIST, list),
            file(&format!("{TESTS}/all.rs"), "\nmod a;"),
            file(&format!("{TESTS}/on_paxos.rs"), on_paxos),
            file(&format!("{TESTS}/a.rs"), module),
        ];
        check(&files).unwrap().len()
    }

    #[test]
    fn a_yes_needs_a_test_that_runs_on_both_protocols() {
        let (list, declared) = ("1.memory = ['a::holds']", "\nmod a;");
        let test = "\n\n#[slow]\n#[test]\nfn holds() {}";
        assert_eq!(findings(list, declared, test), 0);

        assert_eq!(findings("", declared, test), 1);
        assert_eq!(findings(&format!("{list}\n2.host = []"), declared, test), 1);
        assert_eq!(findings(list, "", test), 1);
        for (old, new) in [
            ("holds", "renamed"),
            ("#[slow]", "#[ignore]"),
            ("#[slow]", "#[long]"),
            ("#[test]\n", ""),
            ("\nfn", "\n    fn"),
        ] {
            assert_eq!(
                findings(list, declared, &test.replace(old, new)),
                1,
                "{new}"
            );
        }
    }
}
