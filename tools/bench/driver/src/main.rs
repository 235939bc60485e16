//! `raft_driver::server` with its default settings, beside openraft, bare system calls and
//! `paxos_driver::server`.
//!
//! `tools/bench/README.md` says how each figure is measured. The program starts itself again for
//! the nodes and the baselines. It needs Linux.

mod child;
mod clients;
mod cluster;
mod contenders;
mod groups;
mod large;
mod latency;
mod load;
mod map;
mod node;
mod overload;
mod payloads;
mod rate;
mod resp_server;
mod turns;

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};

use cluster::Driver;
use latency::{ANSWER, REQUEST_BYTES};

const USAGE: &str = "usage: driver-bench DIRECTORY [--megabytes N] [ROW...]\n\
    Measures on the disk of DIRECTORY, with a state of N MB (1000) for three of the rows.\n\
    Rows, by default all: clients overload payloads latency system-calls follower written \
    restart catch-up groups";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Row {
    Clients,
    Overload,
    Payloads,
    Latency,
    SystemCalls,
    Follower,
    Written,
    Restart,
    CatchUp,
    Groups,
}

const ROWS: [(&str, Row); 10] = [
    ("clients", Row::Clients),
    ("overload", Row::Overload),
    ("payloads", Row::Payloads),
    ("latency", Row::Latency),
    ("system-calls", Row::SystemCalls),
    ("follower", Row::Follower),
    ("written", Row::Written),
    ("restart", Row::Restart),
    ("catch-up", Row::CatchUp),
    ("groups", Row::Groups),
];

fn main() -> Result<()> {
    let arguments = std::env::args_os().skip(1).map(|it| it.into_string().ok());
    let arguments: Vec<String> = arguments.collect::<Option<_>>().context(USAGE)?;
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        [child::FLAG, "clients", name, directory] => {
            turns::serve(contenders::start(name, directory.as_ref())?)
        }
        [child::FLAG, "payloads", name, directory, len] => {
            turns::serve(payloads::start(name, directory.as_ref(), len.parse()?)?)
        }
        [child::FLAG, "node", driver, ref rest @ ..] => node::run(driver, rest),
        [child::FLAG, "host", ref rest @ ..] => groups::child::run(rest),
        [child::FLAG, "resp", reads, path, id, client, ref seeds @ ..] => {
            resp_server::run(reads, path, id.parse()?, client, seeds)
        }
        [child::FLAG, "decode", path] => large::decode(path.as_ref()),
        [child::FLAG, "client", address] => latency::run_client(address),
        [child::FLAG, "leader", directory] => {
            bench_floor::lead::<REQUEST_BYTES>(directory.as_ref(), &ANSWER)
        }
        [child::FLAG, "follower", directory, leader] => {
            bench_floor::follow::<REQUEST_BYTES>(directory.as_ref(), leader)
        }
        ["-h" | "--help"] => {
            println!("{USAGE}");
            Ok(())
        }
        [directory, ref options @ ..] if !directory.starts_with('-') => {
            let (rows, megabytes) = parse(options)?;
            measure(directory.as_ref(), &rows, megabytes)
        }
        _ => bail!("{USAGE}"),
    }
}

fn parse(options: &[&str]) -> Result<(Vec<Row>, u64)> {
    let (mut rows, mut megabytes, mut options) = (Vec::new(), 1000, options.iter());
    while let Some(option) = options.next() {
        if *option == "--megabytes" {
            let number = options.next().and_then(|it| it.parse().ok());
            // Below that, snapshots are due by the minimum of log and not by their size.
            megabytes = number
                .filter(|it| (20..=100_000).contains(it))
                .context("--megabytes needs a number from 20 to 100000")?;
        } else {
            let row = ROWS.iter().find(|(name, _)| name == option);
            rows.push(
                row.with_context(|| format!("{option:?} is no row\n{USAGE}"))?
                    .1,
            );
        }
    }
    if rows.is_empty() {
        rows.extend(ROWS.map(|(_, row)| row));
    }
    Ok((rows, megabytes))
}

fn measure(directory: &Path, rows: &[Row], megabytes: u64) -> Result<()> {
    ensure!(cfg!(target_os = "linux"), "driver-bench needs Linux");
    ensure!(directory.is_dir(), "{directory:?} is no directory\n{USAGE}");
    if !std::env::current_exe()?.ends_with("lto/driver-bench") {
        eprintln!("The published figures are measured with `--profile lto`.");
    }
    if rows.contains(&Row::SystemCalls) {
        child::require("perf", "linux-perf")?;
    }
    let has_any = |these: &[Row]| these.iter().any(|row| rows.contains(row));
    if has_any(&[Row::Clients]) {
        clients::measure(directory)?;
    }
    if has_any(&[Row::Overload]) {
        overload::measure(directory)?;
    }
    if has_any(&[Row::Payloads]) {
        payloads::measure(directory)?;
    }
    if has_any(&[Row::Latency, Row::SystemCalls]) {
        latency::measure(directory, rows)?;
    }
    if has_any(&[Row::Follower]) {
        rate::measure(directory)?;
    }
    if has_any(&[Row::Written, Row::Restart, Row::CatchUp]) {
        large::measure(Driver::Raft, directory, rows, megabytes)?;
    }
    if has_any(&[Row::Written]) {
        large::measure(Driver::Paxos, directory, &[Row::Written], megabytes)?;
    }
    if has_any(&[Row::Groups]) {
        groups::measure(directory)?;
    }
    Ok(())
}

/// The sample below which this share of them lies.
fn quantile(samples: &mut [f64], share: f64) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples[((samples.len() - 1) as f64 * share).round() as usize]
}
