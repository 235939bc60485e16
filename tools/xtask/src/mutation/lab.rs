//! Schedules the trials: which checker runs against which mutant, and for how long.
//!
//! A checker usually catches a mutant in milliseconds, or else uses its whole budget. So each gets
//! a short budget first. If none catches the mutant, or only one catches a safety mutant, the
//! others get the long budget in turn until enough have. So does any checker that is recorded as
//! catching it. A checker that succeeds in the first trial gets the long budget in the remaining
//! trials.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, anyhow};

use super::findings::{Findings, hash};
use super::mutant::{Kind, Mutant};
use super::page::Page;
use super::table::{self, Ablation, Row};
use super::trial::{Arms, Finding, SHRINK, TESTS, Trial};
use super::{Arguments, is_as_expected};

/// Checkers of the test harness itself. They cannot detect bugs in the protocol.
const HARNESS_CHECKERS: [&str; 2] = ["coverage", "seeded"];

/// Checkers that do the same in every trial.
const SEEDLESS: [&str; 4] = [TESTS, SHRINK, "search", "paxos"];

/// Every checker's initial budget.
const SHORT_SECONDS: u64 = 2;

/// How long the remaining oracles get when the one that caught a mutant is disabled.
const ABLATION_SECONDS_MAX: u64 = 5;

/// The number of checkers that must catch a safety mutant.
const INDEPENDENT: usize = 2;

/// The settings and results of one mutation testing run.
pub(super) struct Lab<'a> {
    arms: Arms,
    findings: Mutex<Findings>,
    page: &'a Page,
    arguments: &'a Arguments,
}

impl<'a> Lab<'a> {
    pub(super) fn new(
        arms: Arms,
        findings: Findings,
        page: &'a Page,
        arguments: &'a Arguments,
    ) -> Self {
        Lab {
            arms,
            findings: Mutex::new(findings),
            page,
            arguments,
        }
    }

    /// Tests all mutants, several in parallel.
    pub(super) fn examine_all<'p>(
        &self,
        mutants: &[&'p Mutant],
        checkers: &[String],
    ) -> Result<Vec<Row<'p>>> {
        let next = AtomicUsize::new(0);
        let work = || -> Result<Vec<(usize, Row<'p>)>> {
            let mut rows = Vec::new();
            loop {
                let place = next.fetch_add(1, Ordering::Relaxed);
                let Some(mutant) = mutants.get(place) else {
                    return Ok(rows);
                };
                let row = self.examine(mutant, checkers)?;
                println!("{}", lines(&row));
                rows.push((place, row));
            }
        };
        let mut rows = std::thread::scope(|scope| {
            let workers: Vec<_> = (0..self.arguments.jobs)
                .map(|_| scope.spawn(work))
                .collect();
            let mut rows = Vec::new();
            for worker in workers {
                let done = worker.join().map_err(|_| anyhow!("a worker panicked"))?;
                rows.extend(done?);
            }
            Ok::<_, anyhow::Error>(rows)
        })?;
        rows.sort_by_key(|(place, _)| *place);
        Ok(rows.into_iter().map(|(_, row)| row).collect())
    }

    fn examine<'p>(&self, mutant: &'p Mutant, checkers: &[String]) -> Result<Row<'p>> {
        let long = self.arguments.seconds_max;
        let mut row = Row {
            mutant,
            results: Vec::new(),
            ablation: None,
            story: None,
        };
        for checker in checkers.iter().filter(|name| concerns(name, mutant)) {
            let findings = self.trials(mutant, checker, &[], long.min(SHORT_SECONDS))?;
            if !findings.is_empty() {
                row.results.push(table::Result {
                    checker: checker.clone(),
                    findings,
                });
            }
        }
        for place in 0..row.results.len() {
            let result = &row.results[place];
            let is_due = !is_enough(&row) || self.page.noticed(mutant, &result.checker).is_some();
            if is_due && !result.ever() && result.checker != TESTS {
                let findings = self.trials(mutant, &result.checker, &[], long)?;
                row.results[place].findings = findings;
            }
        }
        if self.arguments.ablates {
            row.ablation = self.ablate(mutant, &row)?;
            row.story = self.story(mutant, &row)?;
        }
        Ok(row)
    }

    fn trials(
        &self,
        mutant: &Mutant,
        checker: &str,
        dropped: &[String],
        first_seconds: u64,
    ) -> Result<Vec<Finding>> {
        // A checker without seeds gives the same result in every trial.
        let count = if SEEDLESS.contains(&checker) {
            1
        } else {
            self.arguments.trials
        };
        let mut findings: Vec<Finding> = Vec::new();
        for number in 0..count {
            let trial = Trial {
                mutant: mutant.number,
                checker,
                number,
                seconds: match number {
                    0 => first_seconds,
                    _ if dropped.is_empty() => self.arguments.seconds_max,
                    _ => first_seconds,
                },
                dropped,
            };
            let Some(finding) = self.trial(mutant, &trial)? else {
                break;
            };
            let is_missed = finding.by.is_none();
            findings.push(finding);
            if is_missed && number == 0 {
                // Do not spend the whole budget again after a miss.
                break;
            }
        }
        Ok(findings)
    }

    /// The cached result of a trial, or else a new one. `None` if only cached results may be used.
    fn trial(&self, mutant: &Mutant, trial: &Trial<'_>) -> Result<Option<Finding>> {
        let identity = hash([&mutant.changes]);
        let poisoned = |_| anyhow!("another worker panicked");
        let known = {
            let findings = self.findings.lock().map_err(poisoned)?;
            findings.find(identity, trial)
        };
        if known.is_some() || self.arguments.is_known_only {
            return Ok(known);
        }
        let finding = self.arms.hunt(trial)?;
        let mut findings = self.findings.lock().map_err(poisoned)?;
        findings.add(identity, trial, &finding)?;
        Ok(Some(finding))
    }

    /// Repeats the simulation without the oracles that caught the mutant.
    fn ablate(&self, mutant: &Mutant, row: &Row<'_>) -> Result<Option<Ablation>> {
        let mut dropped = noticed(row);
        dropped.sort();
        dropped.dedup();
        if dropped.is_empty() {
            return Ok(None);
        }
        let seconds = self.arguments.seconds_max.min(ABLATION_SECONDS_MAX);
        let findings = self.trials(mutant, "worlds", &dropped, seconds)?;
        Ok((!findings.is_empty()).then_some(Ablation { dropped, findings }))
    }

    /// Shrinks the first failing simulation run, to measure its length.
    fn story(&self, mutant: &Mutant, row: &Row<'_>) -> Result<Option<Finding>> {
        if noticed(row).is_empty() {
            return Ok(None);
        }
        let trial = Trial::first(mutant.number, SHRINK, self.arguments.seconds_max);
        self.trial(mutant, &trial)
    }
}

/// The simulator's oracles that caught the mutant. A panic does not count as one.
fn noticed(row: &Row<'_>) -> Vec<String> {
    let worlds = row.results.iter().find(|result| result.checker == "worlds");
    let findings = worlds.map_or(&[][..], |worlds| &worlds.findings);
    let by = findings.iter().filter_map(|finding| finding.by.clone());
    by.filter(|by| !["panic", "hang", "abort"].contains(&by.as_str()))
        .collect()
}

/// Whether enough checkers have caught the mutant.
fn is_enough(row: &Row<'_>) -> bool {
    let is_safe = row.mutant.kind != Kind::Safety || row.noticed_by() >= INDEPENDENT;
    row.mutant.equivalent.is_some() || (is_safe && is_as_expected(row))
}

/// Whether a checker applies to a mutant.
fn concerns(checker: &str, mutant: &Mutant) -> bool {
    let is_of_room = HARNESS_CHECKERS.contains(&checker);
    let is_of_paxos = checker.starts_with("paxos");
    is_of_room == (mutant.kind == Kind::Harness)
        && (checker == TESTS || is_of_paxos == mutant.is_of_paxos())
}

/// A mutant's results, as progress output.
fn lines(row: &Row<'_>) -> String {
    let mut text = format!("{:>4}  {}", row.mutant.number, row.mutant.title);
    for result in &row.results {
        text += &format!(
            "\n      {}: {}",
            result.checker,
            table::cell(&result.findings)
        );
    }
    if let Some(ablation) = &row.ablation {
        let (dropped, cell) = (ablation.dropped.join(", "), table::cell(&ablation.findings));
        text += &format!("\n      without {dropped}: {cell}");
    }
    if let Some(story) = &row.story {
        text += &format!(
            "\n      story: {}",
            table::cell(std::slice::from_ref(story))
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::mutant::sample;
    use super::*;

    #[test]
    fn each_part_is_judged_by_its_own_checkers() {
        let mut mutant = sample(1);
        assert!(concerns("worlds", &mutant) && concerns(TESTS, &mutant));
        assert!(!concerns("coverage", &mutant) && !concerns("paxos", &mutant));
        mutant.kind = Kind::Harness;
        assert!(concerns("coverage", &mutant) && !concerns(TESTS, &mutant));
    }
}
