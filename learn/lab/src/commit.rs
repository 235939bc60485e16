//! Atomic commit of a payment between two banks: which protocols block when the coordinator fails,
//! and which decide inconsistently in a partition?
//!
//! Two-phase commit `[Gray78]` blocks on its coordinator. Three-phase commit `[Skeen81]` does not,
//! but treats an unresponsive node as crashed. Paxos Commit `[Gray06]` has several coordinators
//! that agree by Paxos, and needs a majority of them.

mod banks;

use anyhow::{Result, ensure};
use banks::{Outcome, Protocol, Trouble, pay};
use clap::Args;
use clocks::Duration;

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, only_if, say};
use crate::summary::{Summary, ms, seeds};
use crate::time;

/// Options of `commit`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Payments for each row.
    #[arg(long, default_value_t = 500, value_parser = crate::within(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The highest one-way latency. A bare number is milliseconds.
    #[arg(long, default_value = "3ms", value_parser = time::millis(1..=1_000))]
    latency: Duration,
    /// For how long the coordinator is down, or a link cut. A bare number is milliseconds.
    #[arg(long, default_value = "1s", value_parser = time::millis(1..=60_000))]
    away: Duration,
}

const PROTOCOLS: [(Protocol, &str); 3] = [
    (Protocol::TwoPhase, "two-phase commit"),
    (Protocol::ThreePhase, "three-phase commit"),
    (Protocol::Paxos, "Paxos Commit"),
];

const TROUBLES: [(Trouble, &str); 3] = [
    (Trouble::None, "no fault"),
    (Trouble::Crash, "coordinator gone"),
    (Trouble::Cut, "a member cut off"),
];

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    say!(
        "Two banks take part in a payment, {} times. Messages take up to {}. A fault begins in the first 15 ms, and lasts {}.\n",
        arguments.seeds,
        time::text(arguments.latency),
        time::text(arguments.away)
    );
    let mut table = Table::new([
        "",
        "committed, %",
        "one commits, the other does not",
        "ms until both know, median",
        "most",
    ]);
    let mut rows = Vec::new();
    for (trouble, what) in TROUBLES {
        for (protocol, name) in PROTOCOLS {
            let payments = seeds(arguments.seed, arguments.seeds);
            let payments = payments
                .map(|seed| pay(protocol, trouble, arguments.latency, arguments.away, seed));
            let payments: Vec<Outcome> = payments.collect();
            let times = Summary::of_times(payments.iter().map(|payment| payment.time));
            let split = payments.iter().filter(|payment| payment.is_split()).count();
            let committed = payments.iter().filter(|payment| payment.is_committed());
            let undecided = payments.iter().filter(|it| !it.is_decided());
            let stopped = undecided.map(|it| it.time.as_micros()).min();
            let time = |micros| match stopped {
                Some(stopped) if micros >= stopped => format!(">{}", ms(stopped)),
                _ => ms(micros),
            };
            table.add([
                &format!("{what}: {name}"),
                &(committed.count() * 100 / payments.len()),
                &split,
                &time(times.median()),
                &time(times.max()),
            ]);
            ensure!(
                split == 0 || protocol == Protocol::ThreePhase,
                "{name} has split a payment"
            );
            rows.push(payments);
        }
    }
    table.print();
    let [faultless, two_phase, three_phase, paxos, cut] = [1, 3, 4, 5, 7].map(|row| &rows[row][..]);
    let half = arguments.away.saturating_div(2);
    let slow = |row: &[Outcome]| row.iter().filter(|it| it.time >= half).count();
    let failed = faultless.iter().filter(|it| !it.is_committed()).count();
    conclude(
        [
            (
                "Which protocol blocks without its coordinator?",
                format!(
                    "With two-phase commit, {} of {} payments were still undecided halfway through \
                     the outage. With Paxos Commit {} were, and with three-phase commit {}.{}",
                    slow(two_phase),
                    arguments.seeds,
                    slow(paxos),
                    slow(three_phase),
                    only_if(
                        rows[..3].iter().any(|row| slow(row) > 0),
                        " Some payments take that long without a fault too."
                    )
                ),
            ),
            (
                "What does three-phase commit pay for that?",
                format!(
                    "When a member was cut off, {} payments were committed at one bank and aborted \
                     at the other. The other protocols split none. Without a fault, it failed to \
                     commit {failed} payments.{}",
                    cut.iter().filter(|it| it.is_split()).count(),
                    only_if(failed > 0, " It takes a slow member for a crashed one.")
                ),
            ),
        ],
        [
            "--away 5s: which numbers grow with it, and which do not?",
            "--latency 80ms: members wait 50 ms for an answer. What do late answers cause?",
        ],
    );
    draw(arguments, [two_phase, three_phase, paxos])
}

/// How many payments are in doubt, after so much time.
fn draw(arguments: &Arguments, payments: [&[Outcome]; 3]) -> Result<()> {
    let end = arguments.away.as_micros() * 6 / 5;
    let line = |((_, name), payments): ((Protocol, &str), &[Outcome])| {
        let point = |step| {
            let at = Duration::from_micros(end * step / 100);
            let open = payments.iter().filter(|payment| payment.time > at).count();
            (time::in_ms(at), open as f64 * 100.0 / payments.len() as f64)
        };
        Line::new(name, (0..=100).map(point))
    };
    let lines = PROTOCOLS.into_iter().zip(payments).map(line);
    Chart::new(
        "A payment, and its coordinator is gone",
        ["time since the payment began, ms", "undecided payments, %"],
        lines,
    )
    .with_spans([(0.0, time::in_ms(arguments.away), "the coordinator is gone")])
    .write()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_waits_one_splits_and_one_does_neither() {
        let all = |protocol, trouble| {
            let [latency, away] = [3, 1_000].map(Duration::from_millis);
            let payments = (0..300).map(move |seed| pay(protocol, trouble, latency, away, seed));
            payments.collect::<Vec<_>>()
        };
        let late = |payments: &[Outcome]| {
            let late = payments
                .iter()
                .filter(|it| it.time > Duration::from_millis(700));
            late.count()
        };
        for (protocol, _) in PROTOCOLS {
            let calm = all(protocol, Trouble::None);
            assert!(calm.iter().all(|payment| payment.is_committed()));
            let gone = all(protocol, Trouble::Crash);
            assert_eq!(
                late(&gone) > 0,
                protocol == Protocol::TwoPhase,
                "{protocol:?}"
            );
            assert!(!gone.iter().any(|payment| payment.is_split()));
            let cut = all(protocol, Trouble::Cut);
            let is_split = cut.iter().any(|payment| payment.is_split());
            assert_eq!(is_split, protocol == Protocol::ThreePhase, "{protocol:?}");
        }
    }
}
