//! A replicated register without consensus: how large must the read and write quorums be?
//!
//! Every choice is a trade-off. Small quorums are fast and stay available in a partition, but if
//! read and write quorums do not overlap, reads can be stale, `[Gifford79]`. Overlap alone is not
//! enough: one reader can see a write in progress and a later reader miss it, unless readers write
//! back what they read, `[Attiya95]`.

mod runs;
mod walkthrough;
mod world;

use anyhow::{Result, ensure};
use clap::Args;
use clap::builder::RangedU64ValueParser;
use clocks::Duration;

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, say};
use crate::summary::{Summary, ms, percent};
use crate::time;
use runs::{Answers, BIN, Tally, contradictions, measure};
use world::{Quorums, REQUEST_TIMEOUT};

/// Options of `quorums`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Random histories of each choice.
    #[arg(long, default_value_t = 100, value_parser = crate::within(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Nodes: 3 to 7, of which the largest minority is cut off.
    #[arg(long, default_value_t = 3, value_parser = RangedU64ValueParser::<usize>::from(3..=7))]
    nodes: usize,
    /// The highest one-way latency; the lowest is a tenth of it. A bare number is milliseconds.
    #[arg(long, default_value = "20ms", value_parser = time::millis(1..=25))]
    latency: Duration,
    /// Lost messages per thousand.
    #[arg(long, default_value_t = 20, value_parser = crate::within(0..=500))]
    loss: u64,
    /// The number of nodes, each with one client, that are partitioned from the rest.
    #[arg(skip)]
    cut: usize,
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    walkthrough::tell()?;
    let nodes = arguments.nodes;
    say!(
        "\n{} histories of 1 s. Each of {nodes} clients writes a register of its own and reads all. A message takes up to {} ms, \
         {} in 1000 are lost, and a client without a quorum after {} ms gives up.\n",
        arguments.seeds,
        time::in_ms(arguments.latency),
        arguments.loss,
        REQUEST_TIMEOUT / 1_000
    );
    say!("Without a partition");
    let at_once = compare(arguments)?;
    let cut = (nodes - 1) / 2;
    say!("\n{cut} of the nodes cut off, with as many clients");
    let apart = compare(&Arguments { cut, ..*arguments })?;
    let broken = check(arguments)?;
    draw(arguments)?;
    let [all, _, majority, one, ..] = choices(nodes);
    conclude(
        [
            (
                "What do small quorums cost?",
                format!(
                    "With {one} {} of the reads missed an acknowledged write without a partition, and {} with one.",
                    missed(&at_once[3]),
                    missed(&apart[3])
                ),
            ),
            (
                "What do large ones cost?",
                format!(
                    "Under the cut {all} took {} of the writes, {majority} {}.",
                    answered(&apart[0].writes),
                    answered(&apart[2].writes)
                ),
            ),
            (
                "Is R + W > N enough?",
                format!(
                    "To see every acknowledged write, yes. Of {} short histories with {majority}, \
                     {broken} were not linearizable, and none if readers write back. {}",
                    arguments.seeds * SHORT,
                    match broken {
                        0 => "The example at the top was too rare for this run: raise --seeds.",
                        _ => "So overlap alone does not give linearizability.",
                    }
                ),
            ),
        ],
        [
            "--nodes 5: which choice goes on under the cut now?",
            "--loss 200: do lost messages cost reads or writes more?",
        ],
    );
    Ok(())
}

/// Short histories of each seed.
const SHORT: u64 = 100;

/// All nodes for one of both, a majority for both, one node for both, and what lies between.
fn choices(nodes: usize) -> [Quorums; 6] {
    let majority = nodes / 2 + 1;
    [
        (nodes, 1),
        (1, nodes),
        (majority, majority),
        (1, 1),
        (majority, 1),
        (1, majority),
    ]
    .map(|(write, read)| Quorums::new(write, read))
}

/// The choices, each in a line.
fn compare(setting: &Arguments) -> Result<[Tally; 6]> {
    let choices = choices(setting.nodes);
    let tallies = choices.map(|quorums| measure(setting, quorums));
    let mut table = Table::new([
        "quorums",
        "reads answered",
        "writes answered",
        "ms for a read: median, 99 %",
        "ms for a write: median, 99 %",
        "reads that miss a write",
    ]);
    for (quorums, tally) in choices.iter().zip(&tallies) {
        table.add([
            &quorums,
            &answered(&tally.reads),
            &answered(&tally.writes),
            &times(&tally.reads.times),
            &times(&tally.writes.times),
            &missed(tally),
        ]);
        ensure!(
            tally.missed == 0 || !quorums.overlap(setting.nodes),
            "{quorums}: they overlap, and a read missed a write"
        );
    }
    table.print();
    Ok(tallies)
}

/// Prints the checker's verdict on each choice, and the cost of linearizability. Returns the number
/// of histories with majority quorums that are not linearizable.
fn check(setting: &Arguments) -> Result<u64> {
    say!(
        "\n{} short histories (one write, two reads by each client) without a partition",
        setting.seeds * SHORT
    );
    let mut table = Table::new([
        "quorums",
        "not linearizable",
        "the same if readers write back",
        "ms for such a read: median, 99 %",
    ]);
    let mut broken = 0;
    for (place, quorums) in choices(setting.nodes).into_iter().enumerate() {
        let writing_back = quorums.with_write_back();
        let left = contradictions(setting, writing_back)?;
        ensure!(
            left == 0 || !quorums.overlap(setting.nodes),
            "{quorums}: they overlap, readers write back, and it is not linearizable"
        );
        let plain = contradictions(setting, quorums)?;
        if place == 2 {
            broken = plain;
        }
        table.add([
            &quorums,
            &plain,
            &left,
            &times(&measure(setting, writing_back).reads.times),
        ]);
    }
    table.print();
    Ok(broken)
}

fn answered(answers: &Answers) -> String {
    percent(answers.times.len() as u64, answers.asked)
}

/// The share of the answered reads that missed an acknowledged write.
fn missed(tally: &Tally) -> String {
    percent(tally.missed, tally.reads.times.len() as u64)
}

/// The median and the 99th percentile.
fn times(times: &[u64]) -> String {
    if times.is_empty() {
        return "-".into();
    }
    let times = Summary::of(times.iter().copied());
    format!("{}, {}", ms(times.median()), ms(times.percentile(99)))
}

/// Plots how soon after its acknowledgement a write is visible to all reads.
fn draw(setting: &Arguments) -> Result<()> {
    // Those that overlap miss nothing; one of them is shown beside the others.
    let [_, _, majorities, one, writes, reads] = choices(setting.nodes);
    let line = |quorums: Quorums| {
        let bins = (0..).zip(measure(setting, quorums).course);
        let points = bins
            .filter(|(_, (reads, _))| *reads > 0)
            .map(|(bin, (reads, stale))| {
                let ms = (bin * BIN + BIN / 2) as f64 / 1_000.0;
                (ms, stale as f64 * 1_000.0 / reads as f64)
            });
        Line::new(quorums.to_string(), points)
    };
    let title = format!(
        "Reads that miss an acknowledged write, on {} nodes",
        setting.nodes
    );
    let lines = [one, reads, writes, majorities].map(line);
    Chart::new(
        title,
        [
            "ms since the last write was acknowledged",
            "stale reads per 1,000",
        ],
        lines,
    )
    .write()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Slow enough that clients resend just before a response arrives, and so get duplicate
    /// responses.
    const SETTING: Arguments = Arguments {
        nodes: 5,
        seeds: 10,
        seed: 1,
        latency: Duration::from_millis(40),
        loss: 100,
        cut: 0,
    };

    #[test]
    fn overlapping_quorums_never_miss_what_was_acknowledged() {
        for cut in [0, 2] {
            for write in 1..=5 {
                let quorums = Quorums::new(write, 6 - write);
                let tally = measure(&Arguments { cut, ..SETTING }, quorums);
                assert_eq!(tally.missed, 0, "{quorums}, {cut} cut off");
                assert!(tally.reads.times.len() + tally.writes.times.len() > 1_000);
            }
        }
    }

    #[test]
    fn quorums_that_do_not_overlap_miss_writes() {
        for (write, read) in [(1, 1), (2, 3), (3, 2)] {
            let quorums = Quorums::new(write, read);
            let tally = measure(&SETTING, quorums);
            assert!(tally.missed > 0, "{quorums}");
        }
    }

    #[test]
    fn overlapping_quorums_are_linearizable_only_if_readers_write_back() {
        let majorities = Quorums::new(2, 2);
        let whole = Arguments {
            nodes: 3,
            seeds: 20,
            ..SETTING
        };
        assert!(contradictions(&whole, majorities).unwrap() > 0);
        for cut in [0, 1] {
            let setting = Arguments { cut, ..whole };
            let left = contradictions(&setting, majorities.with_write_back());
            assert_eq!(left.unwrap(), 0);
        }
    }

    #[test]
    fn a_cut_stops_whoever_needs_the_other_side() {
        let setting = Arguments { cut: 2, ..SETTING };
        let answered = choices(5).map(|quorums| {
            let tally = measure(&setting, quorums);
            // In tenths: three of five clients are with the majority.
            [tally.reads, tally.writes]
                .map(|answers| (answers.times.len() as f64 * 10.0 / answers.asked as f64).round())
        });
        assert_eq!(
            answered,
            [
                [10.0, 0.0],
                [0.0, 10.0],
                [6.0, 6.0],
                [10.0, 10.0],
                [10.0, 6.0],
                [6.0, 10.0]
            ]
        );
    }
}
