//! Transactions that wait for each other's locks, and six ways to deal with that.
//!
//! Detection by edge chasing `[Chandy83]` aborts only members of a cycle. Prevention by age
//! `[Rosenkrantz78]` and timeouts need no messages, and also abort transactions that could finish.

mod database;

use anyhow::{Result, ensure};
use clap::Args;
use clocks::Duration;

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, only_if, say};
use crate::summary::ms;
use crate::time;
use database::{CLIENTS_MAX, END, LOCKS_EACH, Policy, Tally};

/// Options of `deadlock`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Clients, each of which runs one transaction after another.
    #[arg(long, default_value_t = 8, value_parser = crate::within(1..=CLIENTS_MAX as u64))]
    clients: u64,
    /// Locks that the transactions choose from.
    #[arg(long, default_value_t = 24, value_parser = crate::within(3..=1_000_000))]
    locks: u64,
    /// The wait before a probe is sent, or a lock times out. A bare number is milliseconds.
    #[arg(long, default_value = "20ms", value_parser = time::millis(1..=5_000))]
    timeout: Duration,
    /// Another number gives other random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

const POLICIES: [(Policy, &str); 6] = [
    (Policy::Wait, "wait for ever"),
    (Policy::Timeout, "lock timeout"),
    (Policy::Detect, "Chandy-Misra-Haas"),
    (Policy::WaitDie, "wait-die"),
    (Policy::WoundWait, "wound-wait"),
    (Policy::Ordered, "lock ordering"),
];

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    say!(
        "{} clients run transactions for {} s. Each transaction takes {LOCKS_EACH} of {} locks in \
         random order, works for 1 to 9 ms after each, and starts again if it is aborted. The \
         timeout is {}, and a probe takes 1 ms. The simulation sees the whole wait-for graph, so \
         it knows which victims were in a cycle.\n",
        arguments.clients,
        END / 1_000_000,
        arguments.locks,
        time::text(arguments.timeout)
    );
    let tallies = POLICIES.map(|(policy, _)| database::run(arguments, policy));
    let mut table = Table::new([
        "",
        "commits",
        "deadlocks",
        "aborts",
        "needless aborts",
        "probes",
    ]);
    let mut lines = Vec::new();
    for ((policy, name), tally) in POLICIES.into_iter().zip(&tallies) {
        let is_sound = match policy {
            Policy::Wait | Policy::Timeout => true,
            Policy::Detect => tally.needless == 0,
            Policy::WaitDie | Policy::WoundWait | Policy::Ordered => tally.cycles.is_empty(),
        };
        ensure!(is_sound, "{name} broke its guarantee");
        let counts = [
            tally.commits.len(),
            tally.cycles.len(),
            tally.aborts,
            tally.needless,
            tally.probes,
        ];
        table.add_row(name, counts);
        let point = |at: u64| {
            (
                at as f64 / 1e6,
                tally.commits.partition_point(|it| *it <= at) as f64,
            )
        };
        let points = (0..=100).map(|step| point(END * step / 100));
        lines.push(Line::new(name, points));
    }
    table.print();
    say!(
        "Needless: the victim was in no cycle, and the request would not have closed one through it."
    );
    answer(&tallies);
    let title = format!(
        "{} clients compete for {} locks",
        arguments.clients, arguments.locks
    );
    Chart::new(title, ["time, s", "committed transactions"], lines).write()
}

fn answer([wait, timeout, detect, die, wound, ordered]: &[Tally; 6]) {
    let first = match wait.cycles.first() {
        None => "No deadlock formed in this run.".into(),
        Some((at, cycle)) => {
            let names: Vec<_> = cycle
                .iter()
                .chain(&cycle[..1])
                .map(|it| format!("T{}", it + 1))
                .collect();
            format!(
                "After {} ms the wait-for graph had the cycle {}. At the end, {} clients were blocked.",
                ms(*at),
                names.join(" -> "),
                wait.blocked
            )
        }
    };
    conclude(
        [
            ("What if transactions just wait?", first),
            (
                "Detect deadlocks, or time out?",
                format!(
                    "The detector sent {} probes and aborted {} transactions, {} of them outside \
                     a cycle. The timeout aborted {}, {} of them outside a cycle.{}",
                    detect.probes,
                    detect.aborts,
                    detect.needless,
                    timeout.aborts,
                    timeout.needless,
                    only_if(
                        timeout.needless > 0,
                        " It cannot tell a long wait from a deadlock."
                    )
                ),
            ),
            (
                "What does prevention cost?",
                format!(
                    "Wait-die, where a younger requester aborts itself, had {} aborts. Wound-wait, \
                     where an older one aborts the holder, had {}. Lock ordering had {}, but must \
                     know all locks in advance. None of them had a deadlock: {} of wait-die's aborts \
                     refused a request that would have closed a cycle.",
                    die.aborts,
                    wound.aborts,
                    ordered.aborts,
                    die.aborts - die.needless
                ),
            ),
        ],
        [
            "--timeout 200ms: which rows lose throughput, and which do not change?",
            "--locks 5000: does prevention still abort when deadlocks are rare?",
        ],
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn victims_that_restart_cause_no_livelock() {
        for seed in 1..5 {
            let arguments = Arguments {
                clients: 8,
                locks: 12,
                timeout: Duration::from_millis(20),
                seed,
            };
            for (policy, name) in POLICIES {
                let commits = database::run(&arguments, policy).commits;
                let goes_on = commits.last() > Some(&(END / 10 * 9));
                assert_eq!(goes_on, policy != Policy::Wait, "{name}, seed {seed}");
            }
        }
    }
}
