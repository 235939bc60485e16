//! The latency of EPaxos, Multi-Paxos and Raft on five distant sites, by share of conflicts.
//!
//! Latency is the time until the client has the command's result, so it includes the wait for
//! execution and not only the commit. No frame is lost, and computing takes no time.

mod replicas;
pub(crate) mod sites;
mod world;

use std::iter::once;

use anyhow::Result;
use clap::{Args, ValueEnum as _};

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, say};
use crate::summary::{Summary, ms};
use replicas::{EPaxos, MultiPaxos, RaftLog};
use sites::{Site, majority_round_trip};
use world::{Latencies, WRITE, Workload};

/// Options of `epaxos`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Commands of each site, in each run.
    #[arg(long, default_value_t = 400, value_parser = crate::within(1..=100_000))]
    commands: u64,
    /// Commands per second at each site.
    #[arg(long, default_value_t = 10, value_parser = crate::within(1..=100))]
    rate: u64,
    /// Where the leader of Multi-Paxos and Raft is. The default gives them their lowest mean.
    #[arg(long, value_enum, default_value = "canada")]
    leader: Site,
    /// Another number gives other times and keys.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// Percentages of the commands that write the shared key.
const CONFLICTS: [u64; 7] = [0, 2, 5, 10, 25, 50, 100];

/// The three protocols under one workload.
struct Comparison {
    conflicts: u64,
    epaxos: Latencies,
    multi: Latencies,
    raft: Latencies,
}

impl Comparison {
    fn of(workload: Workload) -> Result<Self> {
        Ok(Self {
            conflicts: workload.conflicts,
            epaxos: world::run::<EPaxos>(workload)?,
            multi: world::run::<MultiPaxos>(workload)?,
            raft: world::run::<RaftLog>(workload)?,
        })
    }

    fn leaderless(&self, figure: fn(&Summary) -> u64) -> u64 {
        figure(&self.epaxos.all())
    }

    /// The better figure of Multi-Paxos and Raft.
    fn with_leader(&self, figure: fn(&Summary) -> u64) -> u64 {
        figure(&self.multi.all()).min(figure(&self.raft.all()))
    }
}

fn tail(summary: &Summary) -> u64 {
    summary.percentile(99)
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let &Arguments {
        commands,
        rate,
        leader,
        seed,
        ..
    } = arguments;
    say!(
        "Five members are in five AWS regions, with round-trip times that were measured in 2021. \
         The clients of each site send {commands} commands, {rate} a second. A share of them \
         writes one key that all sites use, and the others write a key of their own site. \
         Multi-Paxos and Raft have their leader in {leader:?}. A disk write takes {} ms. Times \
         are milliseconds until the client has its result.\n",
        WRITE / 1_000
    );
    let compare = |conflicts| {
        Comparison::of(Workload {
            commands,
            rate,
            conflicts,
            leader: leader as usize,
            seed,
        })
    };
    let rows: Vec<_> = CONFLICTS.into_iter().map(compare).collect::<Result<_>>()?;
    say!("Without conflicts, the mean at each site:");
    by_site(&rows[0]).print();
    say!("\nAll sites, by share of conflicts:");
    by_conflicts(&rows).print();
    answer(&rows, leader as usize);
    chart(&rows).write()
}

fn by_site(row: &Comparison) -> Table {
    let nearest = "round trip to a majority";
    let mut table = Table::new(["site", nearest, "EPaxos", "Multi-Paxos", "Raft"]);
    for (index, site) in Site::value_variants().iter().enumerate() {
        let means = [&row.epaxos, &row.multi, &row.raft].map(|it| it.at(index).mean());
        let times = once(majority_round_trip(index)).chain(means);
        table.add_row(format!("{site:?}"), times.map(ms));
    }
    table
}

fn by_conflicts(rows: &[Comparison]) -> Table {
    let mut table = Table::new([
        "conflicts, %",
        "fast path, %",
        "EPaxos: mean",
        "p99",
        "Multi-Paxos: mean",
        "p99",
        "Raft: mean",
        "p99",
    ]);
    for row in rows {
        let commands: usize = row.epaxos.by_site.iter().map(Vec::len).sum();
        let fast = 100 * row.epaxos.fast_commits / commands as u64;
        let all = [&row.epaxos, &row.multi, &row.raft].map(Latencies::all);
        let times = all.iter().flat_map(|it| [it.mean(), tail(it)].map(ms));
        table.add_row(row.conflicts, once(fast.to_string()).chain(times));
    }
    table
}

fn answer(rows: &[Comparison], leader: usize) {
    let at_leader = |latencies: &Latencies| latencies.at(leader).mean();
    let crossing = |figure: fn(&Summary) -> u64| {
        let mut rows = rows.iter();
        match rows.find(|row| row.with_leader(figure) < row.leaderless(figure)) {
            Some(row) => format!("first at {} % of conflicts", row.conflicts),
            None => "in none of these rows".into(),
        }
    };
    conclude(
        [
            (
                "What does EPaxos save without conflicts?",
                format!(
                    "The trip to the leader. The mean is {} ms, and {} ms with a leader. At the \
                     leader's own site it is {} ms and {} ms.",
                    ms(rows[0].leaderless(Summary::mean)),
                    ms(rows[0].with_leader(Summary::mean)),
                    ms(at_leader(&rows[0].epaxos)),
                    ms(at_leader(&rows[0].multi).min(at_leader(&rows[0].raft))),
                ),
            ),
            (
                "When is a leader faster?",
                format!(
                    "In the mean, {}; at the 99th percentile, {}. A command that conflicts may \
                     need a second round trip, and is executed only when its dependencies have \
                     committed. Later commands of the same member wait behind it.",
                    crossing(Summary::mean),
                    crossing(tail),
                ),
            ),
        ],
        [
            "--rate 1: the same share uses the shared key. Do as many miss the fast path?",
            "--leader singapore: which columns change, and by how much?",
        ],
    );
}

fn chart(rows: &[Comparison]) -> Chart {
    let line = |name: &str, figure: &dyn Fn(&Comparison) -> u64| {
        let point = |row: &Comparison| (row.conflicts as f64, figure(row) as f64 / 1_000.0);
        Line::new(name, rows.iter().map(point))
    };
    let lines = [
        line("EPaxos: mean", &|row| row.leaderless(Summary::mean)),
        line("EPaxos: p99", &|row| row.leaderless(tail)),
        line("the better of Multi-Paxos and Raft: mean", &|row| {
            row.with_leader(Summary::mean)
        }),
        line("the better of Multi-Paxos and Raft: p99", &|row| {
            row.with_leader(tail)
        }),
    ];
    Chart::new(
        "Latency on five distant sites",
        [
            "commands that write the shared key, %",
            "ms until the client has its result",
        ],
        lines,
    )
}

#[cfg(test)]
mod tests {
    use super::sites::{ROUND_TRIPS, SITES};
    use super::*;

    const WORKLOAD: Workload = Workload {
        commands: 40,
        rate: 10,
        conflicts: 0,
        leader: Site::Canada as usize,
        seed: 1,
    };

    /// Every latency is the time on the network and a few writes.
    fn assert_near(latencies: &Latencies, network: impl Fn(usize) -> u64) {
        for (site, times) in latencies.by_site.iter().enumerate() {
            assert_eq!(times.len() as u64, WORKLOAD.commands);
            let expected = network(site) + WRITE..=network(site) + 6 * WRITE;
            let is_near = times.iter().all(|time| expected.contains(time));
            assert!(is_near, "site {site}: {times:?} is not in {expected:?}");
        }
    }

    #[test]
    fn without_conflicts_epaxos_takes_one_round_trip_from_every_site() {
        let latencies = world::run::<EPaxos>(WORKLOAD).unwrap();
        assert_near(&latencies, majority_round_trip);
        assert_eq!(latencies.fast_commits, SITES as u64 * WORKLOAD.commands);
    }

    #[test]
    fn a_log_takes_the_trip_to_its_leader_and_one_to_a_majority_whatever_conflicts() {
        for (leader, conflicts) in (0..SITES).zip(CONFLICTS.into_iter().rev()) {
            let workload = Workload {
                leader,
                conflicts,
                ..WORKLOAD
            };
            let network = |site: usize| ROUND_TRIPS[site][leader] + majority_round_trip(leader);
            assert_near(&world::run::<MultiPaxos>(workload).unwrap(), network);
            assert_near(&world::run::<RaftLog>(workload).unwrap(), network);
        }
    }

    #[test]
    fn the_default_leader_has_the_lowest_mean() {
        let sum = |leader: &usize| {
            ROUND_TRIPS[*leader].iter().sum::<u64>() + SITES as u64 * majority_round_trip(*leader)
        };
        assert_eq!((0..SITES).min_by_key(sum), Some(Site::Canada as usize));
    }

    #[test]
    fn a_leader_is_faster_if_all_commands_conflict() {
        let conflicts = 100;
        let row = Comparison::of(Workload {
            conflicts,
            ..WORKLOAD
        });
        let row = row.unwrap();
        assert!(row.epaxos.fast_commits < SITES as u64 * WORKLOAD.commands);
        assert!(row.with_leader(Summary::mean) < row.leaderless(Summary::mean));
    }
}
