//! The results of a run: which checkers caught each mutant, and how quickly.

use super::mutant::Mutant;
use super::trial::Finding;

/// One checker's results for one mutant, per trial.
pub(super) struct Result {
    pub(super) checker: String,
    pub(super) findings: Vec<Finding>,
}

/// The result of disabling the oracle that catches the mutant first.
pub(super) struct Ablation {
    pub(super) dropped: Vec<String>,
    pub(super) findings: Vec<Finding>,
}

/// Everything about one mutant.
pub(super) struct Row<'a> {
    pub(super) mutant: &'a Mutant,
    pub(super) results: Vec<Result>,
    pub(super) ablation: Option<Ablation>,
    /// The number of decisions in the shortest failing simulation run.
    pub(super) story: Option<Finding>,
}

impl Result {
    /// Whether it noticed in every trial.
    pub(super) fn always(&self) -> bool {
        !self.findings.is_empty() && self.findings.iter().all(|finding| finding.by.is_some())
    }

    /// Whether it noticed in some trial.
    pub(super) fn ever(&self) -> bool {
        self.findings.iter().any(|finding| finding.by.is_some())
    }
}

impl Row<'_> {
    /// Whether some checker caught it in every trial.
    pub(super) fn is_caught(&self) -> bool {
        self.results.iter().any(Result::always)
    }

    /// How many checkers noticed in some trial.
    pub(super) fn noticed_by(&self) -> usize {
        self.results.iter().filter(|result| result.ever()).count()
    }
}

fn sorted(values: impl Iterator<Item = u64>) -> Vec<u64> {
    let mut values: Vec<u64> = values.collect();
    values.sort_unstable();
    values
}

/// The middle one of sorted values, the lower of two.
pub(super) fn median(sorted: &[u64]) -> u64 {
    sorted
        .get(sorted.len().saturating_sub(1) / 2)
        .copied()
        .unwrap_or(0)
}

/// Formats microseconds in a readable unit.
pub(super) fn time(micros: u64) -> String {
    match micros {
        0..10_000 => format!("{}.{} ms", micros / 1000, micros % 1000 / 100),
        10_000..10_000_000 => format!("{} ms", micros / 1000),
        _ => format!("{} s", micros / 1_000_000),
    }
}

/// A cell such as `12 seeds, 35 ms, one-vote`: the medians, then the oracles by frequency.
pub(super) fn cell(findings: &[Finding]) -> String {
    let caught: Vec<&Finding> = findings
        .iter()
        .filter(|finding| finding.by.is_some())
        .collect();
    let Some(first) = caught.first() else {
        return "–".into();
    };
    let tries = median(&sorted(caught.iter().map(|finding| finding.tries)));
    let micros = median(&sorted(caught.iter().map(|finding| finding.micros)));
    let mut names: Vec<(usize, &str)> = Vec::new();
    for by in caught.iter().filter_map(|finding| finding.by.as_deref()) {
        match names.iter_mut().find(|(_, name)| *name == by) {
            Some((count, _)) => *count += 1,
            None => names.push((1, by)),
        }
    }
    names.sort_by_key(|(count, _)| std::cmp::Reverse(*count));
    let names: Vec<&str> = names.iter().map(|(_, name)| *name).collect();
    let share = if caught.len() < findings.len() {
        format!(" ({} of {} trials)", caught.len(), findings.len())
    } else {
        String::new()
    };
    format!(
        "{tries} {}, {}: {}{share}",
        first.unit,
        time(micros),
        names.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(by: Option<&str>, tries: u64, micros: u64) -> Finding {
        Finding::new(by.map(str::to_owned), tries, "seeds", micros)
    }

    #[test]
    fn a_cell_says_the_medians_and_who_noticed() {
        let findings = [
            finding(Some("a"), 5, 900),
            finding(Some("b"), 1, 40_000),
            finding(Some("b"), 9, 2_000),
        ];
        assert_eq!(cell(&findings), "5 seeds, 2.0 ms: b, a");
        assert_eq!(cell(&[finding(None, 9, 9)]), "–");
        let half = [finding(None, 9, 9), finding(Some("a"), 3, 11_000_000)];
        assert_eq!(cell(&half), "3 seeds, 11 s: a (1 of 2 trials)");
    }

    #[test]
    fn a_mutant_that_escapes_once_is_not_caught() {
        let mutant = super::super::mutant::sample(1);
        let row = |findings| Row {
            mutant: &mutant,
            results: vec![Result {
                checker: "worlds".into(),
                findings,
            }],
            ablation: None,
            story: None,
        };
        let caught = row(vec![finding(Some("a"), 1, 7), finding(Some("a"), 1, 5)]);
        assert!(caught.is_caught());
        let escaped = row(vec![finding(Some("a"), 1, 7), finding(None, 1, 5)]);
        assert!(!escaped.is_caught());
    }
}
