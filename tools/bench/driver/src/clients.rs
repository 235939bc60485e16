//! The CPU time, latency and syncs of short commands, beside an openraft with the same duties.

use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bench_floor::{Spread, figure};

use crate::child::Child;
use crate::contenders::CONTENDERS;
use crate::load::Pace;
use crate::turns::{self, TURNS};

/// The name of a row, its pace, and the commands of a turn, which takes about half a second.
const LOADS: [(&str, Pace, usize); 6] = [
    ("1 client", Pace::Clients(1), 1000),
    ("8 clients", Pace::Clients(8), 8 * 700),
    ("64 clients", Pace::Clients(64), 64 * 500),
    ("256 clients", Pace::Clients(256), 256 * 300),
    ("4,096 clients", Pace::Clients(4096), 4096 * 50),
    ("2,000 a second", Pace::PerSecond(2000), 1000),
];
/// The first use of the log window costs page faults, and a new journal zeroes its segments.
const WARM_UP: (Pace, usize) = (Pace::Clients(100), 1_000_000);
/// `server` renews its counters once in each heartbeat interval, which is shorter than this.
const COUNTER_DELAY: Duration = Duration::from_millis(250);

pub(crate) fn measure(directory: &Path) -> Result<()> {
    let names = CONTENDERS.map(|(name, _)| name);
    // A child is killed, so it cannot remove its own files.
    let directory = tempfile::TempDir::with_prefix_in("driver-bench-", directory)?;
    let path = directory.path().to_str().context("no UTF-8")?;
    let mut children = Vec::new();
    for name in names {
        let mut child = Child::spawn(&["clients", name, path])?;
        turns::take(&mut child, WARM_UP.0, WARM_UP.1)?;
        children.push(child);
    }
    println!("### Writes on three nodes: {}\n", names.join(" / "));
    println!(
        "| load | CPU µs a write | CPU ratio | mean latency µs | latency ratio | syncs a round |"
    );
    println!("|---|--:|--:|--:|--:|--:|");
    for (name, pace, commands) in LOADS {
        let before = count_syncs(&mut children)?;
        let timings = turns::time(&mut children, pace, commands)?;
        let after = count_syncs(&mut children)?;
        let cpu = compare(&Vec::from_iter(timings.iter().map(|it| &it.cpu_micros[..])));
        let latency = compare(&Vec::from_iter(
            timings.iter().map(|it| &it.latency_micros[..]),
        ));
        let rounds = match pace {
            Pace::Clients(clients) => TURNS * commands / clients,
            Pace::PerSecond(_) => TURNS * commands,
        };
        let syncs = after
            .iter()
            .zip(before)
            .map(|(after, before)| after - before);
        let syncs = syncs.map(|syncs| format!("{:.1}", syncs as f64 / rounds as f64));
        println!(
            "| {name} | {cpu} | {latency} | {} |",
            Vec::from_iter(syncs).join(" / ")
        );
    }
    println!();
    Ok(())
}

/// The syncs of each cluster so far.
fn count_syncs(children: &mut [Child]) -> Result<Vec<u64>> {
    thread::sleep(COUNTER_DELAY);
    let count = |child| Ok(turns::take(child, Pace::Clients(1), 0)?.outcome.syncs);
    children.iter_mut().map(count).collect()
}

/// Two cells: the median turn of each contender, and the ratio of the first to the lowest other.
fn compare(turns: &[&[f64]]) -> String {
    let medians = Vec::from_iter(turns.iter().map(|it| Spread::of(it.iter().copied()).median));
    let best = (1..turns.len()).min_by(|a, b| medians[*a].total_cmp(&medians[*b]));
    let ratio = Spread::of_ratios(turns[0], turns[best.expect("there is a peer")]);
    let medians = Vec::from_iter(medians.into_iter().map(figure));
    format!("{} | {ratio}", medians.join(" / "))
}

#[test]
fn the_ratio_is_to_the_peer_with_the_lower_median() {
    let (ours, slow, quick) = ([1.0, 2.0, 3.0], [1.0, 8.0, 9.0], [4.0, 4.0, 4.0]);
    let cells = [
        compare(&[&ours, &slow, &quick]),
        compare(&[&ours, &quick, &slow]),
    ];
    assert_eq!(cells[0], "2.00 / 8.00 / 4.00 | 0.50 (0.25 to 0.75)");
    assert_eq!(cells[1], "2.00 / 4.00 / 8.00 | 0.50 (0.25 to 0.75)");
}
