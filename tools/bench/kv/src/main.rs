//! kv with its default settings: beside etcd, beside bare system calls, and with a large map.
//!
//! `tools/bench/README.md` says how each figure is measured. It needs Linux.

mod client;
mod cluster;
mod growth;
mod headlines;
mod latency;
mod types;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use bench_floor::{Spread, figure};

use cluster::Cluster;
use latency::{ANSWER, REQUEST_BYTES};

const USAGE: &str = "usage: kv-bench DIRECTORY [--kv PROGRAM] [--etcd PROGRAM] [--protocol raft|paxos] \
    [--keys N] [--nodes N] [PART...]\n\
    Measures on the disk of DIRECTORY. Parts, by default the first three: rate latency growth types scaling memory failover cost reads gaps\n\
    `growth` and `gaps` have 10000000 keys on 1 node unless told. kv and driver-bench are looked for beside this program.";
const PARTS: [&str; 10] = [
    "rate", "latency", "growth", "types", "scaling", "memory", "failover", "cost", "reads", "gaps",
];
/// The keys of a small map.
const SMALL_KEYS: u64 = 100_000;
/// The length of values, except in the part `growth`.
const VALUE_BYTES: usize = 64;
const CONNECTIONS: usize = 50;
/// The writes in flight on each connection of a client that pipelines.
const PIPELINED: usize = 16;

struct Options {
    directory: PathBuf,
    kv: PathBuf,
    etcd: PathBuf,
    protocol: String,
    keys: u64,
    nodes: usize,
}

fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args_os().skip(1));
    let arguments: Option<Vec<&str>> = arguments.iter().map(|it| it.to_str()).collect();
    match arguments.unwrap_or_default()[..] {
        ["--floor", directory] => bench_floor::lead::<REQUEST_BYTES>(directory.as_ref(), &ANSWER),
        ["--floor", directory, leader] => {
            bench_floor::follow::<REQUEST_BYTES>(directory.as_ref(), leader)
        }
        [directory, ref rest @ ..] if !directory.starts_with('-') => run(directory, rest),
        _ => bail!(USAGE),
    }
}

fn run(directory: &str, mut rest: &[&str]) -> Result<()> {
    let mut options = Options {
        directory: directory.into(),
        kv: std::env::current_exe()?.with_file_name("kv"),
        etcd: "etcd".into(),
        protocol: "raft".into(),
        keys: 10_000_000,
        nodes: 1,
    };
    while let [name, value, more @ ..] = rest
        && name.starts_with('-')
    {
        match (*name, *value, value.parse::<u32>()) {
            ("--kv", ..) => options.kv = value.into(),
            ("--etcd", ..) => options.etcd = value.into(),
            ("--protocol", "raft" | "paxos", _) => options.protocol = (*value).into(),
            ("--keys", _, Ok(keys @ 1..)) => options.keys = keys.into(),
            ("--nodes", _, Ok(nodes @ 1..)) => options.nodes = nodes as usize,
            _ => bail!(USAGE),
        }
        rest = more;
    }
    ensure!(rest.iter().all(|part| PARTS.contains(part)), USAGE);
    ensure!(options.directory.is_dir(), "{directory} is no directory");
    let parts = if rest.is_empty() { &PARTS[..3] } else { rest };
    let [
        rate,
        latency,
        growth,
        types,
        scaling,
        memory,
        failover,
        cost,
        reads,
        gaps,
    ] = PARTS.map(|part| parts.contains(&part));
    if rate || latency {
        let (etcd, kv) = (Cluster::etcd(&options)?, Cluster::kv(&options, 3)?);
        println!("\n| | kv | etcd | kv, times etcd |\n|---|--:|--:|--:|");
        if latency {
            latency::compare([&Cluster::floor(&options)?, &kv, &etcd])?;
        }
        if rate {
            compare_rates([&kv, &etcd], 1)?;
            compare_rates([&kv, &etcd], PIPELINED)?;
        }
    }
    if growth {
        growth::measure(&options)?;
    }
    if types {
        types::compare_rates(&options)?;
    }
    if scaling {
        types::compare_scaling(&options)?;
    }
    if memory {
        types::compare_memory(&options)?;
    }
    if failover {
        headlines::compare_failover(&options)?;
    }
    if cost {
        headlines::compare_costs(&options)?;
    }
    if reads {
        headlines::compare_reads(&options)?;
    }
    if gaps {
        headlines::compare_gaps(&options)?;
    }
    Ok(())
}

/// The median of five runs each, in turns.
fn compare_rates(clusters: [&Cluster; 2], in_flight: usize) -> Result<()> {
    let mut rates = [Vec::new(), Vec::new()];
    for _ in 0..5 {
        for (cluster, rates) in clusters.iter().zip(&mut rates) {
            let end = Instant::now() + Duration::from_secs(2);
            let keys = client::random_keys(SMALL_KEYS).take_while(|_| Instant::now() < end);
            rates.push(client::load(cluster, in_flight, VALUE_BYTES, keys)?.rate);
        }
    }
    let name = format!("writes a second, {in_flight} in flight on each connection");
    print_kv_and_etcd(&name, &rates[0], &rates[1]);
    Ok(())
}

/// Prints the median run of each system, and their ratio.
fn print_kv_and_etcd(name: &str, kv: &[f64], etcd: &[f64]) {
    print_row(
        name,
        [
            median(kv),
            median(etcd),
            Spread::of_ratios(kv, etcd).to_string(),
        ],
    );
}

fn print_row(name: &str, cells: impl IntoIterator<Item: ToString>) {
    let cells = Vec::from_iter(cells.into_iter().map(|cell| cell.to_string()));
    println!("| {name} | {} |", cells.join(" | "));
}

fn median(runs: &[f64]) -> String {
    figure(Spread::of(runs.iter().copied()).median)
}

fn percentile(samples: &mut [f64], percent: f64) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples[(samples.len() as f64 * percent / 100.0) as usize]
}
