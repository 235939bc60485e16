//! Checks a history for linearizability, and shrinks it to a small counterexample if it fails.
//!
//! The clients of the fault injection test call [`check_history`] for each *object*, a group of
//! three keys. The search for a valid order is `proof_kit`'s [`explain`], and the sequential
//! specification is the [model](super::model).
//!
//! In a [`Record`], `deed` is the transaction, `call` the time of its request, and `end` the time
//! of its reply, or `None` if the outcome is unknown. `is_idle` means read-only.

use std::collections::BTreeSet;

use proof_kit::linear::search::explain;
use proof_kit::linear::{Deed, Timed};

use super::history::Record;
#[cfg(test)]
use super::history::single_request;
use super::model::EXPIRED;

/// The step limit for checking one object.
const STEPS_MAX: u64 = 300_000;
/// The step limit for each check while a counterexample is shrunk.
const SHRINKING_STEPS_MAX: u64 = 5_000;

/// The result of a linearizability check.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Some order of the operations explains all replies.
    Linearizable,
    /// No order does. The text is a counterexample.
    Violation(String),
    /// The search reached its step limit.
    Undecided,
}

/// Checks the history of one object.
pub fn check_history(history: &[Record]) -> Verdict {
    match explain(history.to_vec(), STEPS_MAX) {
        Some(true) => Verdict::Linearizable,
        Some(false) => Verdict::Violation(format_history(shrink(history))),
        None => Verdict::Undecided,
    }
}

/// Shrinks a history that is not linearizable: to one key if possible, then to the shortest prefix
/// that fails, and then by removing single operations.
fn shrink(history: &[Record]) -> Vec<Record> {
    let fails = |history: Vec<Record>| explain(history, SHRINKING_STEPS_MAX) == Some(false);

    // First, look for a key whose history fails by itself.
    let first_arguments = history
        .iter()
        .filter_map(|record| record.deed.0[0].words.get(1));
    // The first argument is usually a key. If it has spaces, it is a script.
    let mut keys = BTreeSet::from_iter(first_arguments.filter(|word| !word.contains(' ')));
    let requests = || history.iter().flat_map(|record| &record.deed.0);
    // A key that shares a command such as `RENAME` with another key cannot be checked alone.
    keys.retain(|key| !requests().any(|request| request.entangles(key)));
    let mut single_key = keys.into_iter().map(|key| project(history, key));
    let single_key = single_key.find(|history| fails(history.clone()));
    let history = single_key.as_deref().unwrap_or(history);

    // Second, find the first reply that contradicts the earlier ones, and cut the history there.
    let mut ends: Vec<u64> = history.iter().filter_map(|record| record.end).collect();
    ends.sort_unstable();
    let first_failure = ends.partition_point(|end| !fails(until(history, *end)));
    let end = ends.get(first_failure).copied().unwrap_or(u64::MAX);
    let mut history = until(history, end);

    // Third, remove operations one by one. Reads are tried first, or they would remain without the
    // writes that they saw. Among reads and among writes, the oldest come first, because they
    // matter least.
    history.sort_by_key(|record| (!record.deed.is_idle(), record.call));
    let mut index = 0;
    let mut removed_writes = Vec::new();
    while let Some(record) = history.get(index).cloned() {
        let mut smaller = history.clone();
        smaller.remove(index);
        // Simply removing a write could create a new violation. So removed writes stay in the check
        // with an unknown outcome: the history must fail whether or not they took effect.
        let optional_write = (!record.deed.is_idle()).then(|| without_outcome(record));
        let whole = smaller.iter().chain(&removed_writes).chain(&optional_write);
        if fails(whole.cloned().collect()) {
            history = smaller;
            removed_writes.extend(optional_write);
        } else {
            index += 1;
        }
    }

    history.sort_by_key(|record| record.call);
    history
}

/// The projection of a history onto one key.
fn project(history: &[Record], key: &str) -> Vec<Record> {
    let mut history = history.to_vec();
    for record in &mut history {
        let requests = record.deed.0.iter();
        record.deed.0 = requests
            .filter_map(|request| request.project(key))
            .collect();
    }
    history.retain(|record| !record.deed.0.is_empty());
    history
}

/// The history as it was known at `time`. Operations in flight then have an unknown outcome.
fn until(history: &[Record], time: u64) -> Vec<Record> {
    let begun = history.iter().filter(|record| record.call <= time);
    let known = begun.map(|record| match record.end {
        Some(end) if end > time => without_outcome(record.clone()),
        _ => record.clone(),
    });
    known.collect()
}

/// The same operation with an unknown outcome. `EXPIRED` keeps its result, which is part of its
/// meaning and not a reply to a client.
fn without_outcome(mut record: Record) -> Record {
    for request in &mut record.deed.0 {
        if request.words[0] != EXPIRED {
            request.answer = None;
        }
    }
    record.end = None;
    record
}

/// Formats a history as a table, in milliseconds since its first call.
fn format_history(history: Vec<Record>) -> String {
    let start = history.iter().map(|record| record.call).min().unwrap_or(0);
    let millis = |time: u64| {
        let micros = (time - start) / 1000;
        format!("{:>5}.{:03}", micros / 1000, micros % 1000)
    };

    let mut lines = String::from("      from       to ms\n");
    for Timed { deed, call, end } in history {
        let requests = deed.0.iter().map(|request| {
            let answer = request.answer.as_deref().unwrap_or("?");
            format!(
                "{} -> {}",
                request.words.join(" "),
                answer.replace('\n', ", ")
            )
        });
        let requests: Vec<String> = requests.collect();
        let end = end.map_or("        ?".into(), millis);
        lines += &format!(" {} {end}  {}\n", millis(call), requests.join("; "));
    }
    lines
}

/// Builds a history from requests, their replies, and their call and return times in milliseconds.
#[cfg(test)]
pub fn history_of(lines: &[(&str, &str, u64, u64)]) -> Vec<Record> {
    let record = |(words, answer, call, end): &(&str, &str, u64, u64)| Timed {
        deed: single_request(&words.split(' ').collect::<Vec<_>>(), answer),
        call: call * 1_000_000,
        end: Some(end * 1_000_000),
    };
    lines.iter().map(record).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_write_is_shown_without_what_does_not_matter() {
        let mut seen = history_of(&[
            ("SET a 1", "+OK", 0, 1),
            ("GET a", "1", 2, 3),
            ("SET b 1", "+OK", 2, 3),
            ("SET a 2", "+OK", 4, 6),
            ("GET a", "1", 5, 7),
            ("GET b", "1", 8, 9),
        ]);
        assert_eq!(check_history(&seen), Verdict::Linearizable);
        seen.extend(history_of(&[
            ("GET a", "1", 10, 11),
            ("GET a", "2", 12, 13),
        ]));
        let shown = "      from       to ms
     0.000     1.000  SET a 1 -> +OK
     4.000     6.000  SET a 2 -> +OK
    10.000    11.000  GET a -> 1\n";
        assert_eq!(check_history(&seen), Verdict::Violation(shown.into()));
    }
}
