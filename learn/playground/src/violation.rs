//! Describes a violated invariant to a visitor.

use simulator::{Oracle, Violation};

use crate::group::Broken;

/// What an oracle found, in the words of the page.
pub(crate) fn describe(violation: &Violation) -> Broken {
    Broken {
        rule: violation.oracle.name().replace('-', " "),
        what: plain(violation.oracle, &violation.what),
    }
}

/// Some findings print whole data structures. For those the page states the invariant instead.
fn plain(oracle: Oracle, finding: &str) -> String {
    let finding = finding
        .replace("EntryId { index: LogIndex(", "entry ")
        .replace("), term: Term(", " of term ")
        .replace(") }", "")
        .replace("host ", "node ");
    let signs = ["{", "(", "[", "0b", "None"];
    if !signs.iter().any(|sign| finding.contains(sign)) {
        return finding;
    }
    let rule = oracle.says();
    let (rule, _source) = rule.split_once(", `[").unwrap_or((rule, ""));
    let rule = rule.trim_end_matches('.');
    format!("\u{201c}{rule}\u{201d} does not hold")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_that_prints_a_data_structure_gives_way_to_its_invariant() {
        assert_eq!(
            plain(Oracle::ElectionSafety, "host 1 has HardState { term: 2 }"),
            "\u{201c}At most one leader in a term\u{201d} does not hold"
        );
    }
}
