//! Limits on the length of source files and of the README.

use super::File;

const FILE_LINES_MAX: usize = 500;
/// Longer files that have one job, so that a split would only make them harder to read.
const LONG_FILES: &[&str] = &[
    "clocks/src/sync/synchroniser.rs",
    "hashring/tests/properties/migration/cluster.rs",
    "paxos-core/src/durable/log.rs",
    "replication-core/src/chain/node.rs",
];
const LONG_FILE_LINES_MAX: usize = 600;
const README_LINES_MAX: usize = 150;

pub(super) fn check(file: &File, findings: &mut Vec<String>) {
    let lines = file.text.lines().count();
    let lines_max = match file.path.as_str() {
        "README.md" => README_LINES_MAX,
        path if LONG_FILES.contains(&path) => LONG_FILE_LINES_MAX,
        path if path.ends_with(".rs") => FILE_LINES_MAX,
        _ => return,
    };
    if lines > lines_max {
        findings.push(format!("{}: {lines} lines, at most {lines_max}", file.path));
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::with;
    use super::*;

    #[test]
    fn long_file_is_found() {
        assert_eq!(with("bench/src/a.rs", &"\n".repeat(500)), [""; 0]);
        assert_eq!(
            with("bench/src/a.rs", &"\n".repeat(501)),
            ["bench/src/a.rs: 501 lines, at most 500"]
        );
    }

    #[test]
    fn listed_file_has_a_higher_limit() {
        let findings = |lines| with(LONG_FILES[0], &"\n".repeat(lines)).len();
        assert_eq!([findings(600), findings(601)], [0, 1]);
    }

    #[test]
    fn long_readme_is_found() {
        assert_eq!(
            with("README.md", &"\n".repeat(151)),
            ["README.md: 151 lines, at most 150"]
        );
    }
}
