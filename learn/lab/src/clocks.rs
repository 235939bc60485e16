//! Compares Lamport, vector and hybrid logical clocks on the same events.
//!
//! A Lamport clock never orders an effect before its cause, but it also orders concurrent events. A
//! vector clock detects concurrency, at the cost of one counter per process. A hybrid clock is a
//! Lamport clock that stays close to physical time.

mod judge;
mod picture;
mod world;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use clocks::trace::{Event, History};
use clocks::vector::Dense;
use clocks::{Canonical, Causality, hybrid, lamport};

use crate::report::{self, Table, conclude, raw, say, write};
use crate::summary::{Summary, ms, percent};
use judge::Tally;
use world::{Happened, Setting};

/// Options of `clocks`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Processes of the history that is shown: 3 to 7.
    #[arg(long, default_value_t = 3, value_parser = crate::within(3..=7))]
    processes: u64,
    /// Its events: 2 to 200.
    #[arg(long, default_value_t = 16, value_parser = crate::within(2..=200))]
    events: u64,
    /// The percentage of a process's own events that send a message.
    #[arg(long, default_value_t = 50, value_parser = crate::within(0..=100))]
    messages: u64,
    /// The maximum drift of the physical clocks, in ppm. They were synchronised an hour ago.
    #[arg(long, default_value_t = 20, value_parser = crate::within(0..=5_000))]
    drift: u64,
    /// Another seed gives another history.
    #[arg(long, default_value_t = 8)]
    seed: u64,
    /// The event whose past and future the picture shows; without it, one with much of both.
    #[arg(long)]
    event: Option<usize>,
    /// Histories for each row of the tables.
    #[arg(long, default_value_t = 50, value_parser = crate::within(1..))]
    stories: u64,
    /// Where a log for ShiViz goes.
    // The help lists it after `--output`, which is added last.
    #[arg(long, display_order = 100)]
    log: Option<PathBuf>,
}

/// The number of events in each run that is used for statistics.
const EVENTS: usize = 200;

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let shown = match arguments.processes {
        3 => show::<3>(arguments),
        4 => show::<4>(arguments),
        5 => show::<5>(arguments),
        6 => show::<6>(arguments),
        _ => show::<7>(arguments),
    }?;
    let sweep = sweep_messages(arguments)?;
    let drift = sweep_drift(arguments)?;
    let checked = shown.pairs + sweep.pairs + drift.pairs;
    conclude(
        [
            (
                "Can a number say that one event caused another?",
                format!(
                    "In the history shown, {} of {} pairs of events are concurrent, and Lamport \
                     timestamps order {} of those anyway; in the table, {}. Vector clocks tell \
                     which pairs are concurrent, for 8 bytes a process.",
                    shown.concurrent,
                    shown.pairs,
                    shown.invented,
                    percent(sweep.invented, sweep.concurrent)
                ),
            ),
            (
                "Can physical time say it?",
                format!(
                    "With a drift of 100 ppm, {} of the messages seemed to arrive before they were sent. Hybrid \
                     stamps never did that, and were at most {} ms ahead of physical time.",
                    percent(drift.inverted, drift.messages),
                    ms(drift.ahead.iter().copied().max().unwrap_or(0))
                ),
            ),
            (
                "How was this checked?",
                format!(
                    "{checked} pairs of events were compared with happens-before as it is defined."
                ),
            ),
        ],
        [
            "--messages 0: what does each clock say of processes that never write to each other?",
            "--processes 7: what happens to the bytes, and to the concurrent pairs?",
        ],
    );
    Ok(())
}

/// Shows one run as a table, a text diagram and a picture. Returns its tally.
fn show<const N: usize>(arguments: &Arguments) -> Result<Tally> {
    let events = world::live::<N>(Setting {
        events: arguments.events as usize,
        messages: arguments.messages,
        drift: arguments.drift,
        seed: arguments.seed,
    })?;
    let mut tally = Tally::default();
    tally.judge(&events)?;
    let chosen = arguments.event.unwrap_or_else(|| telling(&events));
    ensure!(chosen < events.len(), "there is no event {chosen}");
    say!(
        "{N} processes, {} events; physical clocks drift by up to {} ppm and were right an hour ago\n",
        events.len(),
        arguments.drift
    );
    table(&events);
    let names = ["p0", "p1", "p2", "p3", "p4", "p5", "p6"];
    let names = std::array::from_fn::<_, N, _>(|process| names[process]);
    let history = History::new(names, &events);
    raw(format_args!("\n{}", history.text()));
    write(report::picture(), &picture::stamped(names, &events, chosen))?;
    say!(
        "picture: {}, around event {chosen}",
        report::picture().display()
    );
    if let Some(path) = &arguments.log {
        write(path, &history.shiviz().to_string())?;
        say!("log for ShiViz: {}", path.display());
    }
    Ok(tally)
}

/// The event with much of a past and much of a future.
fn telling<const N: usize>(events: &[Event<Happened, N>]) -> usize {
    let related = |event: &Event<_, N>, relation| {
        let others = events.iter().map(|other| other.causality(event));
        others.filter(|found| *found == relation).count()
    };
    let reach = |event| related(event, Causality::Before) * related(event, Causality::After);
    let best = events.iter().map(reach).enumerate();
    best.max_by_key(|(_, reach)| *reach)
        .map_or(0, |(place, _)| place)
}

fn table<const N: usize>(events: &[Event<Happened, N>]) {
    let head = [
        "event",
        "Lamport",
        "vector",
        "physical, s",
        "hybrid, s",
        "concurrent with",
    ];
    let mut table = Table::new(head);
    for (place, event) in events.iter().enumerate() {
        let is_concurrent =
            |other: &usize| event.causality(&events[*other]) == Causality::Concurrent;
        let concurrent: Vec<_> = (0..events.len()).filter(is_concurrent).collect();
        let runs = concurrent.chunk_by(|a, b| a + 1 == *b);
        let runs: Vec<_> = runs
            .map(|run| match run {
                [first, .., last] => format!("{first}-{last}"),
                _ => run[0].to_string(),
            })
            .collect();
        let vector = event.stamp.counters().map(|count| count.to_string());
        let Happened {
            physical,
            lamport,
            hybrid,
            ..
        } = &event.what;
        table.add([
            &format!("{place:>2} p{} {}", event.process, event.what),
            &lamport,
            &vector.join(" "),
            &seconds(physical.as_micros()),
            &format!(
                "{}+{}",
                seconds(hybrid.wall().as_micros()),
                hybrid.logical()
            ),
            &runs.join(" "),
        ]);
    }
    table.print();
}

fn seconds(micros: u64) -> String {
    format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000)
}

/// Checks many runs of `N` processes and sums their tallies.
fn tally<const N: usize>(arguments: &Arguments, messages: u64, drift: u64) -> Result<Tally> {
    let mut tally = Tally::default();
    for seed in 1..=arguments.stories {
        let setting = Setting {
            events: EVENTS,
            messages,
            drift,
            seed,
        };
        tally.judge(&world::live::<N>(setting)?)?;
    }
    Ok(tally)
}

/// What more processes and more messages do.
fn sweep_messages(arguments: &Arguments) -> Result<Tally> {
    say!(
        "\n{} histories of {EVENTS} events for each line. Lamport stamps take {} bytes, hybrid ones {}\n",
        arguments.stories,
        <lamport::Stamp<u8>>::LEN_MAX,
        <hybrid::Stamp<u8>>::LEN_MAX,
    );
    let mut table = Table::new([
        "processes",
        "messages",
        "concurrent pairs",
        "of them ordered by Lamport",
        "bytes of a vector",
    ]);
    let mut all = Tally::default();
    for processes in [3, 5, 7] {
        for messages in [10, 30, 60, 100] {
            let (tally, vector) = match processes {
                3 => (tally::<3>(arguments, messages, 0)?, Dense::<3>::LEN_MAX),
                5 => (tally::<5>(arguments, messages, 0)?, Dense::<5>::LEN_MAX),
                _ => (tally::<7>(arguments, messages, 0)?, Dense::<7>::LEN_MAX),
            };
            table.add([
                &processes,
                &format!("{messages} %"),
                &percent(tally.concurrent, tally.pairs),
                &percent(tally.invented, tally.concurrent),
                &vector,
            ]);
            all.pairs += tally.pairs;
            all.concurrent += tally.concurrent;
            all.invented += tally.invented;
        }
    }
    table.print();
    Ok(all)
}

/// What drifting clocks do; of the messages and the inverted ones only those with the largest drift.
fn sweep_drift(arguments: &Arguments) -> Result<Tally> {
    say!("");
    let mut table = Table::new([
        "drift, ppm",
        "apart after an hour, ms",
        "messages that arrive before they are sent",
        "hybrid ahead of physical, ms: median",
        "most",
    ]);
    let (mut pairs, mut last) = (0, Tally::default());
    for drift in [0, 1, 5, 20, 100] {
        let tally = tally::<5>(arguments, 50, drift)?;
        // Two clocks, an hour.
        let apart = 2 * drift * 3_600;
        let ahead = Summary::of(tally.ahead.iter().copied());
        ensure!(
            ahead.max() <= apart + 1,
            "hybrid: further ahead than clocks differ"
        );
        table.add([
            &drift,
            &ms(apart),
            &percent(tally.inverted, tally.messages),
            &ms(ahead.median()),
            &ms(ahead.max()),
        ]);
        pairs += tally.pairs;
        last = tally;
    }
    table.print();
    Ok(Tally { pairs, ..last })
}
