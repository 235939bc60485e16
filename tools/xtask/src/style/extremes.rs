//! Each core crate has a test module `extremes`, which counts its work at the smallest and the
//! largest sizes.

use super::{File, text_of};

/// The folder and the root file of each kind of test program.
const PROGRAMS: [(&str, &str); 2] = [("tests", "all.rs"), ("tests/properties", "main.rs")];

/// Finds each crate in these folders whose test program has no such tests.
pub(super) fn check(files: &[File], folders: &[&str]) -> Vec<String> {
    let lacking = folders.iter().filter(|folder| !has_tests(files, folder));
    let findings = lacking.map(|folder| {
        format!(
            "{folder}: add a test module `extremes` that counts the work with one node, \
             the most nodes and a large capacity"
        )
    });
    findings.collect()
}

fn has_tests(files: &[File], folder: &str) -> bool {
    PROGRAMS.iter().any(|(tests, root)| {
        let root = text_of(files, &format!("{folder}/{tests}/{root}"));
        let module = text_of(files, &format!("{folder}/{tests}/extremes.rs"));
        root.lines().any(|line| line == "mod extremes;") && module.contains("#[test]")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::style::tests::file;

    #[test]
    fn module_must_be_declared_and_have_a_test() {
        let findings = |root, module| {
            let files = [
                file("new/tests/all.rs", root),
                file("new/tests/extremes.rs", module),
            ];
            check(&files, &["new"]).len()
        };
        assert_eq!(findings("mod extremes;", "#[test]"), 0);
        assert_eq!(findings("// mod extremes;", "#[test]"), 1);
        assert_eq!(findings("mod extremes;", ""), 1);
    }
}
