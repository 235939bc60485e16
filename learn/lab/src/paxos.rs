//! The liveness of Paxos.
//!
//! No fault can make Paxos decide two values, but it can fail to decide. The experiments show three
//! causes: dueling proposers preempt each other, `[Lamport01 §2.4]`; the leader that prevents such
//! duels crashes; or a partial partition makes members depose each other forever, `[Ng23]`.

mod duel;
pub(crate) mod failures;
pub(crate) mod group;
pub(crate) mod network;
mod timeout;
mod walkthrough;

use anyhow::Result;
use clap::Args;
use clocks::Duration;
use simulator::world::random::{Random, Stream};

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, only_if, say};
use crate::summary::{Summary, ms, seeds};
use crate::time;
use duel::{Duel, Wait};
use failures::{Election, changes, recover};
use group::Group;
use network::Links;
use timeout::Electorate;

/// Options of `paxos`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Duels, and crashes, for each line.
    #[arg(long, default_value_t = 200, value_parser = crate::within(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How many propose at the same time: up to 20.
    #[arg(long, num_args = 1.., value_delimiter = ',', default_values_t = [1, 2, 3, 4, 5, 6, 8, 10],
        value_parser = crate::within(1..=20))]
    proposers: Vec<u64>,
    /// One-way latencies for the other rows. A bare number is microseconds.
    #[arg(long, num_args = 1.., value_delimiter = ',', default_value = "1ms,5ms,10ms,20ms,40ms",
        value_parser = time::micros(10..=45_000))]
    latencies: Vec<Duration>,
}

/// The default latency and the duration of a write, in microseconds.
const LATENCY: u64 = 10_000;
const WRITE: u64 = 10_000;

/// The minimum backoff of a preempted proposer.
const ELECTION_TIMEOUT: u64 = 5_000;

/// The time limit of a duel, in microseconds.
const LIMIT: u64 = 10_000_000;

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    walkthrough::tell();
    say!(
        "\nThe same with more of them, five acceptors, and times that differ by 5 %: {} duels for each line. A duel is stopped \
         after {} s\n",
        arguments.seeds,
        LIMIT / 1_000_000
    );
    let mut table = Table::new([
        "proposers, latency",
        "always 5 ms: attempts",
        "ms, median",
        "95 %",
        "slowest",
        "random, growing: attempts",
        "ms, median",
        "95 %",
        "slowest",
    ]);
    let mut rows = Vec::new();
    for proposers in &arguments.proposers {
        let both = compare(arguments, *proposers, LATENCY, &mut table);
        rows.push((*proposers, both));
    }
    for latency in arguments.latencies.iter().map(|it| it.as_micros()) {
        compare(arguments, 5, latency, &mut table);
    }
    table.print();
    let (latency, decision) = crash(arguments)?;
    let [alone, ours] = cut(arguments)?;
    conclude(
        [
            ("Why should the backoff be random?", backoff(&rows)),
            (
                "What does a leader crash cost?",
                format!(
                    "At a latency of {} ms, the next decision came a median of {} ms after the \
                     crash, which is {:.1} election rounds.",
                    ms(latency),
                    ms(decision),
                    decision as f64 / group_of(5, latency).patience as f64
                ),
            ),
            (
                "Is a timeout enough to elect a leader?",
                format!(
                    "With one link cut, timeouts alone made {alone} new leaders in {} s. Nodes \
                     that also ask which peers the leader reaches made {ours}.",
                    LIMIT / 1_000_000
                ),
            ),
        ],
        [
            "--proposers 20: does random backoff still end the duel quickly?",
            "--latencies 45ms: how many rounds does a new leader take now?",
        ],
    );
    let lines = [
        ("always 5 ms: 95 %", 0, 95),
        ("always 5 ms: median", 0, 50),
        ("random, growing: 95 %", 1, 95),
        ("random, growing: median", 1, 50),
    ]
    .map(|(name, wait, percent)| {
        let points = rows.iter().map(|(proposers, both)| {
            let time = both[wait].times.percentile(percent);
            (*proposers as f64, time as f64 / 1_000.0)
        });
        Line::new(name, points)
    });
    let title = "Time until a value is chosen, by backoff (duels are stopped after 10 s)";
    Chart::new(
        title,
        ["proposers", "time until a value is chosen, ms"],
        lines,
    )
    .write()
}

/// What the row with the longest duels shows. A row has fixed backoff first, then random backoff.
fn backoff(rows: &[(u64, [Ends; 2])]) -> String {
    let duels = rows.iter().filter(|row| row.0 > 1);
    let worst = duels.max_by_key(|(_, [fixed, _])| fixed.times.percentile(95));
    let Some((proposers, [fixed, growing])) = worst else {
        return "A single proposer is never preempted, so it needs no backoff.".into();
    };
    format!(
        "A fixed backoff had its worst 95th percentile with {proposers} proposers: {} ms, and the \
         slowest duel took {} ms. Random exponential backoff took {} and {} ms.{}",
        fixed.time(95),
        fixed.time(100),
        growing.time(95),
        growing.time(100),
        only_if(
            rows.iter().any(|row| row.0 > *proposers),
            " More proposers did not raise it: a livelock needs only two that retry in step, and \
             lasts until their timing drifts apart."
        )
    )
}

/// What came of many duels.
struct Ends {
    attempts: Summary,
    /// [`LIMIT`] for those without an end.
    times: Summary,
}

impl Ends {
    /// A percentile in milliseconds, which is only a lower bound if that duel was stopped.
    fn time(&self, percent: usize) -> String {
        match self.times.percentile(percent) {
            LIMIT.. => format!(">{}", LIMIT / 1_000),
            time => ms(time),
        }
    }
}

fn fight(first: u64, count: u64, proposers: u64, latency: u64, wait: Wait) -> Ends {
    let setting = duel::Setting {
        acceptors: 5,
        latency,
        write: WRITE,
        spread: 5,
        patience: ELECTION_TIMEOUT,
        wait,
    };
    let duels = seeds(first, count).map(|seed| {
        let mut random = Random::new(seed, Stream::Workload);
        // Each proposer starts while the others are still in phase 1.
        let starts = (0..proposers).map(|_| random.below(2 * latency + WRITE));
        let mut duel = Duel::new(setting, &starts.collect::<Vec<_>>(), seed);
        let end = duel.finish(LIMIT);
        (duel.attempts, end.map(|end| end.time))
    });
    let duels: Vec<_> = duels.collect();
    Ends {
        attempts: Summary::of(duels.iter().map(|(attempts, _)| *attempts)),
        times: Summary::of(duels.iter().map(|(_, time)| time.unwrap_or(LIMIT))),
    }
}

/// Both ways to wait side by side.
fn compare(arguments: &Arguments, proposers: u64, latency: u64, table: &mut Table) -> [Ends; 2] {
    let both = [Wait::Fixed, Wait::Growing]
        .map(|wait| fight(arguments.seed, arguments.seeds, proposers, latency, wait));
    let cells = both.iter().flat_map(|ends| {
        [
            ends.attempts.median().to_string(),
            ends.time(50),
            ends.time(95),
            ends.time(100),
        ]
    });
    table.add_row(format!("{proposers}, {} ms", ms(latency)), cells);
    both
}

const fn group_of(nodes: usize, latency: u64) -> group::Setting {
    group::Setting {
        nodes,
        latency,
        write: 1_000,
        patience: 100_000,
    }
}

/// The leader of a group crashes, over latencies. Returns the highest, and its time to a decision.
fn crash(arguments: &Arguments) -> Result<(u64, u64)> {
    say!(
        "\nA group of five keeps a log, with election rounds of 100 ms. Its leader crashes, and comes back \
         after the next decision: {} times for each line\n",
        arguments.seeds
    );
    let mut table = Table::new([
        "latency, ms",
        "next decision, ms: median",
        "95 %",
        "messages",
        "caught up, ms",
    ]);
    let mut slowest = (0, 0);
    for latency in arguments.latencies.iter().map(|it| it.as_micros()) {
        let recoveries = seeds(arguments.seed, arguments.seeds)
            .map(|seed| recover(group_of(5, latency), seed))
            .collect::<Result<Vec<_>>>()?;
        let decision = Summary::of(recoveries.iter().map(|recovery| recovery.decision));
        let messages = Summary::of(recoveries.iter().map(|recovery| recovery.messages));
        let back = Summary::of(recoveries.iter().map(|recovery| recovery.back));
        table.add([
            &ms(latency),
            &decision.ms(50),
            &decision.ms(95),
            &messages.median(),
            &back.ms(50),
        ]);
        slowest = slowest.max((latency, decision.median()));
    }
    table.print();
    Ok(slowest)
}

/// The leader and another node lose each other, and a third one reaches both.
const fn between(leader: usize) -> Links {
    Links::Without(leader, (leader + 1) % 3)
}

/// Only one node still reaches the others, and it does not lead.
const fn around(leader: usize) -> Links {
    Links::Star((leader + 1) % 5)
}

/// Compares two election methods under cut links. Returns each one's number of leaders when two
/// nodes lose their link.
fn cut(arguments: &Arguments) -> Result<[u64; 2]> {
    say!(
        "\nLinks are cut for {} s. Which leader do the nodes elect by timeouts alone, and which \
         if they also ask which peers it reaches? Medians\n",
        LIMIT / 1_000_000
    );
    let cases = [
        (
            "three nodes: the leader and another one lose each other",
            3,
            between as fn(usize) -> Links,
        ),
        (
            "five nodes: all but one reach only that one, which does not lead",
            5,
            around,
        ),
    ];
    let mut made = Vec::new();
    for (name, nodes, links) in cases {
        let alone = elections::<Electorate>(arguments, nodes, links)?;
        let ours = elections::<Group>(arguments, nodes, links)?;
        say!("{name}");
        let mut table = Table::new(["", "time-out alone", "paxos-core"]);
        let counts = [&alone, &ours].map(|(count, _)| count.median());
        table.add_row("new leaders", counts);
        let times = [&alone, &ours].map(|(_, last)| last.ms(50));
        table.add_row("ms until the last of them", times);
        table.print();
        made.push(counts);
    }
    Ok(made[0])
}

/// How many leaders there are after a cut, and when the last of them came.
fn elections<E: Election>(
    arguments: &Arguments,
    nodes: usize,
    links: fn(usize) -> Links,
) -> Result<(Summary, Summary)> {
    let times = seeds(arguments.seed, arguments.seeds)
        .map(|seed| changes::<E>(group_of(nodes, 1_000), seed, links, LIMIT))
        .collect::<Result<Vec<_>>>()?;
    Ok((
        Summary::of(times.iter().map(|times| times.len() as u64)),
        Summary::of(times.iter().filter_map(|times| times.last().copied())),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_growing_waits_end_what_fixed_ones_do_not() {
        let [fixed, growing] =
            [Wait::Fixed, Wait::Growing].map(|wait| fight(1, 60, 8, LATENCY, wait));
        assert!(fixed.times.percentile(95) > 2 * growing.times.percentile(95));
        assert!(growing.times.max() < LIMIT / 10);
    }

    #[test]
    fn a_duel_that_was_stopped_has_no_duration() {
        let (attempts, times) = (Summary::default(), Summary::of([1_000, LIMIT]));
        let ends = Ends { attempts, times };
        assert_eq!([ends.time(0), ends.time(100)], ["1.0", ">10000"]);
    }

    #[test]
    fn one_proposer_needs_two_round_trips_and_two_writes() {
        let ends = fight(1, 20, 1, LATENCY, Wait::Fixed);
        assert_eq!(ends.attempts.max(), 1);
        // It begins some time in the first 30 ms.
        assert!((57_000..=93_000).contains(&ends.times.median()));
    }

    #[test]
    fn a_group_goes_on_without_its_leader_and_takes_it_back() {
        for nodes in [3, 5] {
            for seed in 1..20 {
                let recovery = recover(group_of(nodes, 1_000), seed).unwrap();
                assert!(
                    recovery.decision < 1_000_000,
                    "{nodes} {seed}: {recovery:?}"
                );
                assert!(recovery.back < 1_000_000, "{nodes} {seed}: {recovery:?}");
            }
        }
    }

    #[test]
    fn by_time_outs_alone_two_nodes_replace_each_other_for_ever() {
        for seed in 1..10 {
            let alone = changes::<Electorate>(group_of(3, 1_000), seed, between, LIMIT).unwrap();
            assert!(alone.len() > 40 && alone.last() > Some(&(LIMIT * 9 / 10)));
            let ours = changes::<Group>(group_of(3, 1_000), seed, between, LIMIT).unwrap();
            assert_eq!(ours, []);
        }
    }

    #[test]
    fn who_reaches_a_majority_takes_over_from_who_does_not() {
        for seed in 1..10 {
            let ours = changes::<Group>(group_of(5, 1_000), seed, around, LIMIT).unwrap();
            assert_eq!(ours.len(), 1);
        }
    }
}
