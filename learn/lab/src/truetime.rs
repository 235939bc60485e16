//! Spanner's commit wait `[Corbett12]`, on the clocks of `clocks::bounded`.
//!
//! Each transaction begins after the one before it was acknowledged, on another node, and no message
//! carries a timestamp between them. External consistency demands that its timestamp is greater.

use anyhow::{Result, ensure};
use clap::Args;
use clocks::bounded::{Clock, Drift};
use clocks::{Duration, Estimate, Instant, Offset};
use simulator::world::random::{Random, Stream};

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, only_if, say};
use crate::summary::{Summary, percent, seeds};
use crate::time;

/// Options of `truetime`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The error that the time service declares, either way. A bare number is milliseconds.
    #[arg(long, default_value = "4ms", value_parser = time::millis(0..=1_000))]
    uncertainty: Duration,
    /// The greatest true error, if it is not the declared one. A bare number is milliseconds.
    #[arg(long, value_parser = time::millis(0..=1_000))]
    skew: Option<Duration>,
    /// The time to replicate a commit, which overlaps the wait. A bare number is milliseconds.
    #[arg(long, default_value = "2ms", value_parser = time::millis(0..=1_000))]
    replication: Duration,
    /// Clusters for each row.
    #[arg(long, default_value_t = 50, value_parser = crate::within(1..))]
    seeds: u64,
    /// Another number gives other random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

const NODES: usize = 5;
/// Pairs of consecutive transactions in each cluster.
const PAIRS: u64 = 100;
const DRIFT_PPM: u64 = 200;
/// A second, which is also the interval between synchronisations, in microseconds.
const SECOND: u64 = 1_000_000;

#[derive(Clone, Copy, PartialEq)]
enum Commit {
    AtOnce,
    AfterWait,
}

struct Node {
    clock: Clock,
    /// The microseconds that its oscillator counts in a second.
    rate: u64,
    /// The error of its time service, in microseconds.
    bias: i64,
}

impl Node {
    fn local(&self, truth: u64) -> Instant {
        Instant::from_micros(truth * self.rate / SECOND)
    }

    /// Gives the clock the estimate of the latest whole second.
    fn synchronise(&mut self, now: u64, error: Duration) {
        let truth = now - now % SECOND;
        let at = self.local(truth);
        let offset = Offset::from_micros(truth as i64 + self.bias - at.as_micros() as i64);
        // A constant bias never contradicts itself, so the clock cannot notice it.
        let _ = self.clock.synchronise(Estimate { at, offset, error });
    }
}

#[derive(Debug)]
struct Tally {
    /// Transactions whose timestamp is not above that of their predecessor.
    inverted: u64,
    latencies: Summary,
}

fn measure(arguments: &Arguments, uncertainty: Duration, commit: Commit) -> Result<Tally> {
    let skew = arguments.skew.unwrap_or(uncertainty).as_micros();
    let (mut inverted, mut latencies) = (0, Vec::new());
    for seed in seeds(arguments.seed, arguments.seeds) {
        let mut random = Random::new(seed, Stream::Hosts);
        let mut nodes = [(); NODES].map(|()| Node {
            clock: Clock::new(
                Drift::from_ppb(DRIFT_PPM as u32 * 1_000),
                Duration::from_secs(60),
            ),
            rate: random.between(SECOND - DRIFT_PPM, SECOND + DRIFT_PPM),
            bias: random.between(0, 2 * skew) as i64 - skew as i64,
        });
        let (mut now, mut at, mut previous) = (60 * SECOND + random.below(SECOND), 0, None);
        for _ in 0..=PAIRS {
            at = (at + 1 + random.index(NODES - 1)) % NODES;
            let (node, began) = (&mut nodes[at], now);
            node.synchronise(now, uncertainty);
            let stamp = node.clock.now(node.local(now))?.latest();
            now += arguments.replication.as_micros();
            while commit == Commit::AfterWait
                && let Some(until) = node.clock.commit_wait(node.local(now), stamp)?
            {
                now = (until.as_micros() * SECOND).div_ceil(node.rate);
            }
            latencies.push(now - began);
            inverted += u64::from(previous.replace(stamp) >= Some(stamp));
            now += random.between(100, 1_000);
        }
    }
    ensure!(
        inverted == 0 || commit == Commit::AtOnce || skew > uncertainty.as_micros(),
        "commit wait failed although all clocks kept their bound"
    );
    Ok(Tally {
        inverted,
        latencies: Summary::of(latencies),
    })
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let pairs = arguments.seeds.saturating_mul(PAIRS);
    say!(
        "{NODES} nodes have clocks that drift by up to {DRIFT_PPM} ppm. Each second they are set, \
         with an error of up to {}. A transaction takes the latest possible time as its timestamp, \
         and replicates in {}. Within 1 ms of its acknowledgement the next begins on another node, \
         {pairs} times. Commit wait delays the acknowledgement until the timestamp has surely passed.\n",
        arguments
            .skew
            .map_or("the declared uncertainty".into(), time::text),
        time::text(arguments.replication)
    );
    let both = |uncertainty| -> Result<_> {
        let [plain, waited] =
            [Commit::AtOnce, Commit::AfterWait].map(|it| measure(arguments, uncertainty, it));
        Ok([plain?, waited?])
    };
    let mut table = Table::new([
        "uncertainty",
        "no wait: wrong order",
        "ms, median",
        "commit wait: wrong order",
        "ms, median",
    ]);
    let mut lines = ["no wait", "commit wait"].map(|name| Line::new(name, []));
    let eighths = |count| {
        arguments
            .uncertainty
            .saturating_mul(count)
            .saturating_div(8)
    };
    let mut sweep = Vec::from([0, 1, 2, 4, 8, 16].map(eighths));
    sweep.dedup();
    for uncertainty in sweep {
        let row = both(uncertainty)?;
        let [wrong, left] = row.each_ref().map(|it| percent(it.inverted, pairs));
        let [fast, slow] = row.each_ref().map(|it| it.latencies.ms(50));
        table.add([&time::text(uncertainty), &wrong, &fast, &left, &slow]);
        for (line, tally) in lines.iter_mut().zip(row) {
            line.points.push((
                time::in_ms(uncertainty),
                tally.latencies.median() as f64 / 1_000.0,
            ));
        }
    }
    table.print();
    answer(arguments, pairs, &both(arguments.uncertainty)?);
    Chart::new(
        "What commit wait costs",
        [
            "declared clock uncertainty, ms",
            "commit latency, median, ms",
        ],
        lines,
    )
    .write()
}

fn answer(arguments: &Arguments, pairs: u64, [plain, waited]: &[Tally; 2]) {
    let cost = match waited.latencies.median() > plain.latencies.median() {
        true => "The wait is twice the uncertainty, which drift widens.",
        false => "The wait is hidden behind replication.",
    };
    conclude(
        [
            (
                "Do timestamps follow real time?",
                format!(
                    "At an uncertainty of {} and without a wait, {} of {pairs} transactions were \
                     ordered before one that had already finished.{}",
                    time::text(arguments.uncertainty),
                    plain.inverted,
                    only_if(
                        plain.inverted > 0,
                        " A snapshot read could see an effect without its cause."
                    )
                ),
            ),
            (
                "And with commit wait?",
                format!(
                    "Then {} were.{}",
                    waited.inverted,
                    only_if(
                        waited.inverted > 0,
                        " The clocks were worse than declared, and the guarantee rests on that bound."
                    )
                ),
            ),
            (
                "What does it cost?",
                format!(
                    "A commit took {} ms with the wait, and {} ms without. {cost}",
                    waited.latencies.ms(50),
                    plain.latencies.ms(50)
                ),
            ),
        ],
        [
            "--uncertainty 500us: what do better clocks buy?",
            "--skew 20ms: what if the time service understates its error?",
        ],
    );
}
