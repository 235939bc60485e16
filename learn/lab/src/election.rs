//! How long does it take to elect a new leader after a crash?
//!
//! Followers campaign after a randomized timeout, so that one of them is usually first. The range
//! of timeouts must be large compared with the network latency. Otherwise several campaign at once,
//! the vote splits, and the election is repeated. This is the experiment of `[Ongaro14 §9.3]`, run
//! over a range of latencies.

use anyhow::{Result, ensure};
use clap::Args;
use clocks::Duration;
use raft_core::Role;
use simulator::stage::Stage;

use crate::chart::{Chart, Line};
use crate::raft;
use crate::report::{Table, conclude, only_if, say};
use crate::summary::{Summary, ms, seeds};
use crate::time;

/// Options of `election`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// One-way latencies, which vary by half. A bare number is microseconds.
    #[arg(long, num_args = 1.., value_delimiter = ',', default_value = "100us,1ms,2ms,5ms,10ms,20ms,30ms,45ms",
        value_parser = time::micros(1..=20_000_000))]
    latencies: Vec<Duration>,
    /// Elections for each latency.
    #[arg(long, default_value_t = 200, value_parser = crate::within(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Nodes of the group: 3 to 7.
    #[arg(long, default_value_t = 5, value_parser = crate::within(3..=7))]
    hosts: u64,
    /// The shortest election timeout; the longest is twice that. A bare number is milliseconds.
    #[arg(long, default_value = "150ms", value_parser = time::millis(10..=60_000))]
    timeout: Duration,
}

/// What one election was like.
struct Election {
    /// From the crash to a new leader.
    leader: Duration,
    /// From the crash to the first entry committed under it.
    commit: Duration,
    /// Nodes that stood for election.
    candidates: u64,
    /// Terms that began and had no leader.
    split: u64,
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let timeouts = [1, 2].map(|times| time::text(arguments.timeout.saturating_mul(times)));
    let timeouts = timeouts.join(" to ");
    let longest = arguments.timeout.saturating_div(3);
    ensure!(
        arguments.latencies.iter().all(|it| *it <= longest),
        "timeouts of {timeouts} allow latencies up to {}: lower --latencies or raise --timeout",
        time::text(longest)
    );
    say!(
        "{} Raft nodes have election timeouts of {timeouts}. The leader crashes, {} times for \
         each latency.\n",
        arguments.hosts,
        arguments.seeds
    );
    let mut table = Table::new([
        "latency, ms",
        "new leader, ms: median",
        "95 %",
        "slowest",
        "next commit, ms",
        "candidates",
        "terms without a leader",
    ]);
    let mut course = Vec::new();
    let mut lines = [
        "new leader, median",
        "new leader, 95 %",
        "first commit, median",
    ]
    .map(|name| Line::new(name, []));
    for latency in arguments.latencies.iter().map(|it| it.as_micros()) {
        let elections = seeds(arguments.seed, arguments.seeds)
            .map(|seed| elect(arguments, latency, seed))
            .collect::<Result<Vec<_>>>()?;
        let leader = Summary::of_times(elections.iter().map(|election| election.leader));
        let commit = Summary::of_times(elections.iter().map(|election| election.commit));
        let candidates = Summary::of(elections.iter().map(|election| election.candidates));
        let split = Summary::of(elections.iter().map(|election| election.split));
        let hundredths = |summary: &Summary| {
            let mean = summary.mean_hundredths();
            format!("{}.{:02}", mean / 100, mean % 100)
        };
        table.add([
            &format!("{:?}", latency as f64 / 1_000.0),
            &leader.ms(50),
            &leader.ms(95),
            &leader.ms(100),
            &commit.ms(50),
            &hundredths(&candidates),
            &hundredths(&split),
        ]);
        let times = [leader.median(), leader.percentile(95), commit.median()];
        for (line, micros) in lines.iter_mut().zip(times) {
            line.points
                .push((latency as f64 / 1000.0, micros as f64 / 1000.0));
        }
        course.push((latency, leader, split));
    }
    table.print();
    say!("The last two are means.");
    course.sort_by_key(|row| row.0);
    answer(arguments, &course);
    let title = format!(
        "Time from the crash of a leader, {} nodes, timeouts {timeouts}",
        arguments.hosts
    );
    Chart::new(
        title,
        ["one-way latency (ms)", "time since the crash, ms"],
        lines,
    )
    .write()
}

/// What the sweep says; the first latency is taken for a fast network, the last for a slow one.
fn answer(arguments: &Arguments, course: &[(u64, Summary, Summary)]) {
    let (Some((fast, first, _)), Some((slow, last, split))) = (course.first(), course.last())
    else {
        return;
    };
    let timeout = arguments.timeout;
    conclude(
        [
            (
                "How long is a group without a leader?",
                format!(
                    "For a median of {} ms, at a latency of {} ms. A follower becomes a candidate \
                     no sooner than {} after the last heartbeat, which came before the crash.",
                    first.ms(50),
                    ms(*fast),
                    time::text(timeout)
                ),
            ),
            (
                "And on the slowest network?",
                format!(
                    "At {} ms it takes {} ms, and {} of {} crashes are followed by a term without \
                     a leader.{}",
                    ms(*slow),
                    last.ms(50),
                    split.count_above_zero(),
                    split.count(),
                    only_if(
                        split.max() > 0,
                        " Votes split when a node times out before another's request reaches it."
                    )
                ),
            ),
        ],
        [
            &format!(
                "--timeout {}: what becomes of the fast networks, what of the slow ones?",
                time::argument(timeout.saturating_mul(2).min(Duration::from_secs(60)))
            ),
            "--hosts 3: does a smaller group elect faster?",
        ],
    );
}

fn elect(arguments: &Arguments, latency: u64, seed: u64) -> Result<Election> {
    let micros = Duration::from_micros;
    let timeout = arguments.timeout;
    let setting = raft::setting(
        arguments.hosts as usize,
        (micros(latency / 2), micros(latency + latency / 2)),
        timeout,
    );
    let mut stage = Stage::settled(setting, seed)?;
    // Somewhere between two heartbeats.
    stage.advance(micros(seed.wrapping_mul(7919) % timeout.as_micros()))?;
    let Some(old) = stage.leader() else {
        anyhow::bail!("seed {seed}: a settled group lost its leader");
    };
    let term = stage.machine(old).map_or(0, |raft| raft.term().value());
    let began = stage.now();
    stage.crash(old);
    let mut stood = vec![false; setting.hosts];
    let mut leader = None;
    loop {
        ensure!(
            stage.now().since(began) < timeout.saturating_mul(1000),
            "seed {seed}: no leader in 1000 timeouts"
        );
        stage.step()?;
        for (host, stood) in stood.iter_mut().enumerate() {
            let role = stage.machine(host).map(|raft| raft.role());
            *stood |= matches!(role, Some(Role::PreCandidate | Role::Candidate));
        }
        let Some(raft) = stage.leader().and_then(|new| stage.machine(new)) else {
            continue;
        };
        let elapsed = stage.now().since(began);
        let elected = *leader.get_or_insert(elapsed);
        if raft.is_established() {
            return Ok(Election {
                leader: elected,
                commit: elapsed,
                candidates: stood.iter().filter(|stood| **stood).count() as u64,
                split: u64::from(raft.term().value() - term) - 1,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments() -> Arguments {
        Arguments {
            latencies: vec![],
            seeds: 1,
            seed: 1,
            hosts: 5,
            timeout: Duration::from_millis(150),
        }
    }

    #[test]
    fn a_new_leader_comes_after_a_timeout_and_not_before() {
        for seed in 1..20 {
            let election = elect(&arguments(), 1000, seed).unwrap();
            // The oldest heartbeat may be a quarter of a timeout old.
            assert!(election.leader >= Duration::from_millis(100));
            assert!(election.leader <= election.commit);
            assert!(election.candidates >= 1);
        }
    }

    #[test]
    fn high_latency_makes_several_stand_at_once() {
        let many = |latency| -> u64 {
            (1..40)
                .map(|seed| elect(&arguments(), latency, seed).unwrap().candidates)
                .sum()
        };
        assert!(many(40_000) > many(100));
    }
}
