//! Checks a history for linearizability, and shrinks it to a small counterexample if it fails.

use proof_kit::linear::search::explain;
use proof_kit::linear::{Deed, Timed};

use super::history::Done;
#[cfg(test)]
use super::history::together;
use super::model::EXPIRED;

/// The step limit for checking one object.
const STEPS_MAX: u64 = 300_000;
/// The step limit for each check while a counterexample is shrunk.
const SHORTENING_STEPS_MAX: u64 = 5_000;

/// The result of a linearizability check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Judgement {
    /// One order explains all answers.
    Explained,
    /// None does; these deeds suffice to see it.
    Contradiction(String),
    /// The steps were used up.
    Undecided,
}

/// Checks the history of one object.
pub fn judge(history: &[Done]) -> Judgement {
    match explain(history.to_vec(), STEPS_MAX) {
        Some(true) => Judgement::Explained,
        Some(false) => Judgement::Contradiction(print(shorten(history))),
        None => Judgement::Undecided,
    }
}

/// The history up to the first answer that contradicts the others, without what does not matter.
fn shorten(history: &[Done]) -> Vec<Done> {
    let is_wrong = |history: Vec<Done>| explain(history, SHORTENING_STEPS_MAX) == Some(false);
    let first = history
        .iter()
        .filter_map(|done| done.deed.0[0].words.get(1));
    // A script is no key.
    let mut keys: Vec<&String> = first.filter(|word| !word.contains(' ')).collect();
    keys.sort_unstable();
    keys.dedup();
    let requests = || history.iter().flat_map(|done| &done.deed.0);
    keys.retain(|key| !requests().any(|request| request.entangles(key)));
    let mut alone = keys.into_iter().map(|key| of_key(history, key));
    let alone = alone.find(|history| is_wrong(history.clone()));
    let history = alone.as_deref().unwrap_or(history);
    let mut ends: Vec<u64> = history.iter().filter_map(|done| done.end).collect();
    ends.sort_unstable();
    let first = ends.partition_point(|end| !is_wrong(until(history, *end)));
    let end = ends.get(first).copied().unwrap_or(u64::MAX);
    let mut history = until(history, end);
    // Reads first, or they would stay without what they read; then what is long past, which matters least.
    history.sort_by_key(|done| (!done.deed.is_idle(), done.call));
    let (mut place, mut left_out) = (0, Vec::new());
    while let Some(done) = history.get(place).cloned() {
        let mut less = history.clone();
        less.remove(place);
        // What may have changed something is left out only if nothing is explained by it either way.
        let either_way = (!done.deed.is_idle()).then(|| forgotten(done));
        let whole = less.iter().chain(&left_out).chain(&either_way);
        match is_wrong(whole.cloned().collect()) {
            true => {
                history = less;
                left_out.extend(either_way);
            }
            false => place += 1,
        }
    }
    history.sort_by_key(|done| done.call);
    history
}

/// What was done to one key, and what was told of it alone.
fn of_key(history: &[Done], key: &str) -> Vec<Done> {
    let mut history = history.to_vec();
    for done in &mut history {
        let requests = core::mem::take(&mut done.deed.0);
        done.deed.0 = requests
            .iter()
            .filter_map(|request| request.of_key(key))
            .collect();
    }
    history.retain(|done| !done.deed.0.is_empty());
    history
}

/// What was known at that time.
fn until(history: &[Done], time: u64) -> Vec<Done> {
    let begun = history.iter().filter(|done| done.call <= time);
    let known = begun.map(|done| match done.end {
        Some(end) if end > time => forgotten(done.clone()),
        _ => done.clone(),
    });
    known.collect()
}

/// The same if nobody had heard of it any more. That a time was over is no answer.
fn forgotten(mut done: Done) -> Done {
    for request in &mut done.deed.0 {
        if request.words[0] != EXPIRED {
            request.answer = None;
        }
    }
    done.end = None;
    done
}

fn print(history: Vec<Done>) -> String {
    let start = history.iter().map(|done| done.call).min().unwrap_or(0);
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

/// Requests with their answers, and when they were called and answered in milliseconds.
#[cfg(test)]
pub fn told(lines: &[(&str, &str, u64, u64)]) -> Vec<Done> {
    let done = |(words, answer, call, end): &(&str, &str, u64, u64)| Timed {
        deed: together(&words.split(' ').collect::<Vec<_>>(), answer),
        call: call * 1_000_000,
        end: Some(end * 1_000_000),
    };
    lines.iter().map(done).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_write_is_shown_without_what_does_not_matter() {
        let mut seen = told(&[
            ("SET a 1", "+OK", 0, 1),
            ("GET a", "1", 2, 3),
            ("SET b 1", "+OK", 2, 3),
            ("SET a 2", "+OK", 4, 6),
            ("GET a", "1", 5, 7),
            ("GET b", "1", 8, 9),
        ]);
        assert_eq!(judge(&seen), Judgement::Explained);
        seen.extend(told(&[("GET a", "1", 10, 11), ("GET a", "2", 12, 13)]));
        let shown = "      from       to ms
     0.000     1.000  SET a 1 -> +OK
     4.000     6.000  SET a 2 -> +OK
    10.000    11.000  GET a -> 1\n";
        assert_eq!(judge(&seen), Judgement::Contradiction(shown.into()));
    }
}
