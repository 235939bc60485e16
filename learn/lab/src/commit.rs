//! Two banks and a payment: who waits when the coordinator is gone, and who decides differently when the network is cut?
//!
//! Two-phase commit `[Gray78]` waits for its coordinator. Three-phase commit `[Skeen81]` does not, and takes whoever does not answer for
//! dead. Paxos Commit `[Gray06]` has several coordinators that agree by Paxos, and needs more than half of them.

mod banks;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use banks::{Outcome, Protocol, Trouble, pay};
use clap::Args;
use clocks::Duration;

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, say};
use crate::summary::{Summary, ms, seeds};

/// Options of `commit`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// Payments for each row.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first of them; another number is another series.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The longest way of a message, in milliseconds.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    latency: u64,
    /// For how long the coordinator is gone, or a link cut, in milliseconds.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..=60_000))]
    away: u64,
    /// Where the picture goes.
    #[arg(short, long, default_value = "lab-commit.svg", value_parser = crate::chart::picture)]
    output: PathBuf,
}

const PROTOCOLS: [(Protocol, &str); 3] = [
    (Protocol::TwoPhase, "two-phase commit"),
    (Protocol::ThreePhase, "three-phase commit"),
    (Protocol::Paxos, "Paxos Commit"),
];

const TROUBLES: [(Trouble, &str); 3] = [
    (Trouble::None, "no trouble"),
    (Trouble::Crash, "coordinator gone"),
    (Trouble::Cut, "a member cut off"),
];

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    say(format_args!(
        "Two banks take part in a payment, {} times. Messages take up to {} ms. In the first 15 ms trouble begins, for {} ms\n",
        arguments.seeds, arguments.latency, arguments.away
    ));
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
            table.add([
                format!("{what}: {name}"),
                (committed.count() * 100 / payments.len()).to_string(),
                split.to_string(),
                ms(times.median()),
                ms(times.max()),
            ]);
            ensure!(
                split == 0 || protocol == Protocol::ThreePhase,
                "{name} has split a payment"
            );
            rows.push((payments, times, split));
        }
    }
    table.print();
    let [_, _, _, two_phase, three_phase, paxos, _, cut, _] = &rows[..] else {
        return Ok(());
    };
    let slow = |row: &(Vec<Outcome>, Summary, usize)| {
        let half = Duration::from_millis(arguments.away / 2);
        row.0.iter().filter(|payment| payment.time >= half).count()
    };
    conclude(
        [
            (
                "Who waits for the coordinator?",
                format!(
                    "{} of {} payments waited for half of its absence or longer with one coordinator, while the banks kept their locks; {} with three \
                     that agree by Paxos, and {} with three-phase commit.",
                    slow(two_phase),
                    arguments.seeds,
                    slow(paxos),
                    slow(three_phase)
                ),
            ),
            (
                "What does three-phase commit pay for that?",
                format!(
                    "When a member was cut off, {} payments were made at one bank and undone at the other. No other protocol did that.",
                    cut.2
                ),
            ),
        ],
        [
            "--away 5000: which numbers grow with it, and which do not?",
            "--latency 80: members wait 50 ms for an answer. Who takes the slow for dead?",
        ],
    );
    draw(
        arguments,
        [two_phase, three_phase, paxos].map(|row| &row.0[..]),
    )?;
    say(format_args!("\npicture: {}", arguments.output.display()));
    Ok(())
}

/// How many payments are in doubt, after so much time.
fn draw(arguments: &Arguments, payments: [&[Outcome]; 3]) -> Result<()> {
    let end = arguments.away + arguments.away / 4;
    let line = |((_, name), payments): (&(Protocol, &str), &[Outcome])| Line {
        name: (*name).into(),
        points: (0..=100)
            .map(|step| {
                let at = Duration::from_millis(end * step / 100);
                let open = payments.iter().filter(|payment| payment.time > at).count();
                (
                    at.as_millis() as f64,
                    open as f64 * 100.0 / payments.len() as f64,
                )
            })
            .collect(),
    };
    let chart = Chart {
        title: "A payment, and its coordinator is gone".into(),
        x: "ms",
        y: "payments that a bank knows nothing of yet, %",
        is_log: false,
        spans: vec![(0.0, arguments.away as f64, "the coordinator is gone")],
        lines: PROTOCOLS.iter().zip(payments).map(line).collect(),
    };
    chart.write(&arguments.output)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_waits_one_splits_and_one_does_neither() {
        let all = |protocol, trouble| {
            let payments = (0..300).map(move |seed| pay(protocol, trouble, 3, 1_000, seed));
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
