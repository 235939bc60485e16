//! Miners that really hash: forks from network delay, and the difficulty after the hash rate grows.

use std::collections::{BTreeMap, VecDeque};

use anyhow::{Context as _, Result, ensure};
use chains::Event;
use chains::work::{Config, Header, Node};
use clap::{Args, value_parser};
use clocks::Duration;

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, only_if, say};
use crate::summary::percent;
use crate::time;

/// Options of `proof-of-work`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The factor by which the hash rate grows: 1 to 10.
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u32).range(1..=10))]
    growth: u32,
    /// How long a block takes to reach the other miners: 0s to 10s. A bare number is seconds.
    #[arg(long, default_value = "1s", value_parser = time::seconds(0..=10))]
    delay: Duration,
    /// Another seed gives another genesis block.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

const MINERS: usize = 3;
const TARGET_SECONDS: u32 = 30;
const PERIOD_BLOCKS: usize = 200;
const PERIODS: usize = 8;
/// The periods before the hash rate grows.
const SLOW_PERIODS: usize = 3;

#[derive(Default)]
struct Run {
    /// As the first miner's events describe it.
    chain: Vec<Header>,
    mined: u64,
    deepest_reorganisation: u32,
}

fn run(arguments: &Arguments, delay: u64) -> Result<Run> {
    let config = Config {
        chain: arguments.seed,
        difficulty: TARGET_SECONDS * MINERS as u32,
        period_blocks: PERIOD_BLOCKS as u32,
        period_seconds: TARGET_SECONDS * PERIOD_BLOCKS as u32,
        skew_seconds: 0,
        depth: 48,
    };
    let mut nodes = vec![Node::<256>::new(config)?; MINERS];
    let (mut run, mut headers, mut in_flight) = (Run::default(), BTreeMap::new(), VecDeque::new());
    for (now, miner) in (1..).flat_map(|now| (0..MINERS).map(move |miner| (now, miner))) {
        while let Some((_, header)) = in_flight.pop_front_if(|(at, _)| *at <= now) {
            for node in &mut nodes {
                node.handle_header(now, &header)
                    .context("too many forks: lower --delay")?;
            }
            for node in &mut nodes[1..] {
                while node.poll_event().is_some() {}
            }
            let mut undone = 0;
            while let Some(event) = nodes[0].poll_event() {
                match event {
                    Event::Applied(block) => run.chain.push(headers[&block.hash]),
                    Event::Undone(_) => undone += u32::from(run.chain.pop().is_some()),
                }
            }
            run.deepest_reorganisation = run.deepest_reorganisation.max(undone);
        }
        if run.chain.len() >= PERIODS * PERIOD_BLOCKS {
            break;
        }
        let has_grown = run.chain.len() >= SLOW_PERIODS * PERIOD_BLOCKS;
        let mut header = nodes[miner].candidate(now, miner as u64);
        if header.mine(if has_grown { arguments.growth } else { 1 }) {
            nodes[miner].handle_header(now, &header)?;
            headers.insert(header.hash(), header);
            in_flight.push_back((now + delay, header));
            run.mined += 1;
        }
    }
    Ok(run)
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let micros = arguments.delay.as_micros();
    ensure!(
        micros.is_multiple_of(1_000_000),
        "--delay {}: this simulation advances a second at a time, so say 0s, 1s, 2s, ...",
        time::argument(arguments.delay)
    );
    let (delay, growth) = (micros / 1_000_000, arguments.growth);
    let run = run(arguments, delay)?;
    say!(
        "{MINERS} miners each try one SHA-256 hash a second, and {growth} after period {SLOW_PERIODS}. A block reaches the others after \
         {delay} s. After each period of {PERIOD_BLOCKS} blocks the difficulty, the expected hashes for a block, is adjusted towards one \
         block in {TARGET_SECONDS} s, by a factor of four at most.\n"
    );
    let mut table = Table::new([
        "period",
        "difficulty",
        "time per block",
        "its last hash begins with",
    ]);
    let (mut points, mut start, mut difficulty) = (Vec::new(), 0, 0);
    for (period, [.., last]) in (1..).zip(run.chain.as_chunks::<PERIOD_BLOCKS>().0) {
        let seconds = (last.time - start) as f64 / PERIOD_BLOCKS as f64;
        table.add([
            &period,
            &last.difficulty,
            &format!("{seconds:.1} s"),
            &format!("{:?}", last.hash()),
        ]);
        points.push((f64::from(period), seconds));
        (start, difficulty) = (last.time, last.difficulty);
    }
    table.print();
    let [before, after, end] = [SLOW_PERIODS - 1, SLOW_PERIODS, PERIODS - 1].map(|it| points[it].1);
    let target = Line::new(
        "target",
        [1.0, PERIODS as f64].map(|it| (it, TARGET_SECONDS.into())),
    );
    let grown = (growth > 1).then_some((
        SLOW_PERIODS as f64 + 0.5,
        PERIODS as f64,
        "higher hash rate",
    ));
    let lines = [Line::new("measured", points), target];
    Chart::new(
        "Difficulty adjustment",
        ["period", "mean time per block, s"],
        lines,
    )
    .with_spans(grown)
    .write()?;
    let forks = match run.mined - run.chain.len() as u64 {
        0 => format!(
            "No: all {} blocks are in the chain. A fork needs a miner that finds a block before it hears of the latest one.{}",
            run.mined,
            only_if(
                delay == 0,
                " Here miners take turns, and without delay each hears of it before its turn."
            )
        ),
        stale => format!(
            "Yes: the chain left out {stale} of {} blocks ({}). The first miner's deepest reorganisation undid {}.",
            run.mined,
            percent(stale, run.mined),
            run.deepest_reorganisation
        ),
    };
    conclude(
        [
            (
                "Does more hashing give more blocks?",
                format!(
                    "The time per block went from {before:.1} s to {after:.1} s after period {SLOW_PERIODS}. In the last period it was {end:.1} s, at {:.1} times the first difficulty.",
                    f64::from(difficulty) / f64::from(run.chain[0].difficulty)
                ),
            ),
            ("Did the honest miners fork?", forks),
        ],
        [
            "--delay 10s: how much work is wasted?",
            "--delay 0s: can there still be a fork?",
        ],
    );
    Ok(())
}
