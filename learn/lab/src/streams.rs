//! Stream processing: event-time windows, watermarks, and recovery by checkpoint and replay.

mod operator;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use clap::Args;
use clocks::Duration;
use proof_kit::random::{Random, Stream};

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, say};
use crate::summary::{Summary, ms};
use crate::time;
use operator::{Count, Event, Recovery, WINDOW};

/// Options of `streams`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The longest delay of an event: up to 10s.
    #[arg(long, default_value = "3s", value_parser = time::millis(0..=10_000))]
    delay: Duration,
    /// How far the watermark stays behind the latest event time: up to 10s.
    #[arg(long, default_value = "3s", value_parser = time::millis(0..=10_000))]
    lag: Duration,
    /// The time between checkpoints: 1ms to 60s.
    #[arg(long, default_value = "5s", value_parser = time::millis(1..=60_000))]
    checkpoint: Duration,
    /// Another seed gives other events and crashes.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

const WINDOWS: u64 = 30;
const CRASHES: usize = 3;

/// The number of events in each window.
type Totals = BTreeMap<u64, u64>;

fn add_up(counts: impl Iterator<Item = (u64, u64)>) -> Totals {
    let mut totals = Totals::new();
    for (window, events) in counts {
        *totals.entry(window).or_default() += events;
    }
    totals
}

fn rows(output: &[Count]) -> impl Iterator<Item = (u64, u64)> {
    output.iter().map(|it| (it.window, it.events))
}

fn wrong_windows(totals: &Totals, right: &Totals) -> usize {
    (0..WINDOWS)
        .filter(|it| totals.get(it) != right.get(it))
        .count()
}

/// Clicks with a burst in every tenth window, in order of arrival. Every other one is delayed.
fn clicks(delay_max: u64, random: &mut Random) -> Vec<Event> {
    let mut log = Vec::new();
    for window in 0..WINDOWS {
        for click in 0..if window % 10 == 4 { 400 } else { 100 } {
            let happened = window * WINDOW + random.below(WINDOW);
            log.push(Event {
                happened,
                arrived: happened + click % 2 * random.below(delay_max),
            });
        }
    }
    log.sort_by_key(|it| it.arrived);
    log
}

/// Prints the windows by processing time and by event time, and returns a verdict on each.
fn compare_times(arguments: &Arguments, log: &[Event]) -> Result<[String; 2]> {
    let truth = add_up(log.iter().map(|it| (it.happened / WINDOW, 1)));
    let line = |name: &str, totals: &Totals| {
        Line::new(
            name,
            totals.range(..WINDOWS).map(|(x, y)| (*x as f64, *y as f64)),
        )
    };
    let mut table = Table::new([
        "windows by",
        "wrong windows",
        "late events dropped",
        "median wait for a result",
    ]);
    let mut measure = |name: &str, log: &[Event], lag: Duration| {
        let (output, _) = operator::run(log, lag.as_micros(), &[], Recovery::Resume);
        let totals = add_up(rows(&output));
        let (wrong, dropped) = (
            wrong_windows(&totals, &truth),
            log.len() as u64 - totals.values().sum::<u64>(),
        );
        let waits = output
            .iter()
            .filter_map(|it| Some(it.closed? - (it.window + 1) * WINDOW));
        let wait = format!("{} ms", ms(Summary::of(waits).median()));
        let verdict = format!(
            "With {name}, {wrong} of {WINDOWS} windows were wrong and {dropped} events were dropped. The median result came {wait} after its window."
        );
        table.add([&name, &wrong, &dropped, &wait]);
        (line(name, &totals), verdict)
    };
    let restamped = Vec::from_iter(log.iter().map(|it| Event {
        happened: it.arrived,
        ..*it
    }));
    let (by_arrival, processing) = measure("processing time", &restamped, Duration::ZERO);
    let (mut lines, mut chosen) = (
        vec![line("what happened", &truth), by_arrival],
        String::new(),
    );
    for lag in BTreeSet::from([
        Duration::ZERO,
        arguments.delay.saturating_div(2),
        arguments.lag,
        arguments.delay,
    ]) {
        let (line, verdict) = measure(&format!("event time, lag {}", time::text(lag)), log, lag);
        if lag == arguments.lag {
            lines.push(line);
            chosen = verdict;
        }
    }
    table.print();
    Chart::new(
        "Clicks counted in windows of one second",
        ["start of the window, s", "clicks"],
        lines,
    )
    .write()?;
    Ok([processing, chosen])
}

/// Prints what each way to recover leaves in the sink, and returns the verdict.
fn compare_recoveries(arguments: &Arguments, log: &[Event], random: &mut Random) -> String {
    let mut crashes = [(); CRASHES].map(|()| random.index(log.len()));
    crashes.sort_unstable();
    let run = |crashes, recovery| operator::run(log, arguments.lag.as_micros(), crashes, recovery);
    let right = add_up(rows(&run(&[], Recovery::Resume).0));
    let (resumed, _) = run(&crashes, Recovery::Resume);
    let (output, replayed) = run(&crashes, Recovery::Replay(arguments.checkpoint.as_micros()));
    let mut table = Table::new([
        "recovery",
        "events replayed",
        "events counted",
        "changed windows",
    ]);
    let [_, resumed, added, overwritten] = [
        ("no crash", 0, right.clone()),
        ("no checkpoint (at most once)", 0, add_up(rows(&resumed))),
        (
            "replay, sink adds (at least once)",
            replayed,
            add_up(rows(&output)),
        ),
        (
            "replay, sink overwrites (exactly once)",
            replayed,
            rows(&output).collect(),
        ),
    ]
    .map(|(name, replayed, totals)| {
        let changed = wrong_windows(&totals, &right);
        table.add([&name, &replayed, &totals.values().sum::<u64>(), &changed]);
        changed
    });
    table.print();
    format!(
        "{resumed} without checkpoints. After a replay of {replayed} events, {added} in a sink that adds, and {overwritten} in an idempotent sink that overwrites."
    )
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let mut random = Random::new(arguments.seed, Stream::Workload);
    let log = clicks(arguments.delay.as_micros(), &mut random);
    let [delay, lag, interval] =
        [arguments.delay, arguments.lag, arguments.checkpoint].map(time::text);
    say!(
        "A job counts {} clicks in windows of 1 s. Half of them reach its log up to {delay} late. Processing time is when a click \
         arrives, and event time is when it happened. The watermark is the latest event time minus a lag. When it passes a window's \
         end, the job emits the count, and drops later clicks for that window.\n",
        log.len()
    );
    let [processing, event] = compare_times(arguments, &log)?;
    say!(
        "\nNow the job with a lag of {lag} crashes {CRASHES} times. A checkpoint, taken every {interval}, holds its open windows, its watermark and its offset in the log.\n"
    );
    let recovery = compare_recoveries(arguments, &log, &mut random);
    conclude(
        [
            ("Is it enough to count clicks as they arrive?", processing),
            ("What does the watermark trade?", event),
            ("How many windows did the crashes change?", recovery),
        ],
        [
            "--lag 1s: results come sooner. What does that cost?",
            "--checkpoint 60s: how much is replayed, and which sink is still right?",
        ],
    );
    Ok(())
}
