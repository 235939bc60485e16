//! Draws the charts in `tools/bench/charts` from the Markdown tables, so each figure has a single
//! source.

mod draw;
mod page;

use std::path::{Path, PathBuf};
use std::{fs, io};

use draw::{Bar, Chart, Owner, Panel};
use page::Section;

const BENCHMARKS: &str = "README.md";

/// Draws every chart again.
pub(crate) fn write() -> io::Result<()> {
    for (name, chart) in charts()? {
        fs::write(path(name), chart.svg()?)?;
        println!("tools/bench/{name}");
    }
    Ok(())
}

fn path(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(relative)
}

fn charts() -> io::Result<[(&'static str, Chart); 7]> {
    let short = "Three nodes together, without I/O, with entries of 16 bytes. Fewer is better.";
    let long = "Three nodes together, without I/O, with entries of 4 KiB. Fewer is better.";
    Ok([
        ("charts/nodes.svg", nodes()?),
        ("charts/overload.svg", overload()?),
        ("charts/write.svg", durable_write()?),
        ("charts/cores.svg", cores("Figures", short)?),
        ("charts/cores-4-kib.svg", cores("Commands of 4 KiB", long)?),
        ("charts/kv-etcd.svg", kv_and_etcd()?),
        ("charts/kv-redis.svg", kv_and_redis()?),
    ])
}

/// A panel for each `(title, column)`, with a bar for each `(owner, label, row)`.
fn panels(
    section: &Section,
    columns: &[(&'static str, &str)],
    rows: &[(Owner, &'static str, &str)],
) -> io::Result<Vec<Panel>> {
    let mut panels = Vec::new();
    for &(title, column) in columns {
        let mut bars = Vec::new();
        for &(owner, label, row) in rows {
            bars.push(Bar(owner, label, section.figure(row, column, 0)?));
        }
        panels.push(Panel { title, bars });
    }
    Ok(panels)
}

fn nodes() -> io::Result<Chart> {
    let section = Section::read(&path(BENCHMARKS), "Beside openraft")?;
    let contenders = [
        (Owner::Ours, "raft-driver"),
        (Owner::Other, "openraft 0.10"),
        (Owner::Other, "openraft, pipelined"),
    ];
    let panel = |title| {
        let mut bars = Vec::new();
        for (index, (owner, label)) in contenders.into_iter().enumerate() {
            let figure = section.figure(title, "CPU µs a write", index)?;
            bars.push(Bar(owner, label, figure));
        }
        io::Result::Ok(Panel { title, bars })
    };
    Ok(Chart {
        title: "Whole nodes: µs of CPU time per durable write",
        note: "Three nodes together, with TCP and a sync of each write. Lower is better.",
        panels: vec![
            panel("1 client")?,
            panel("64 clients")?,
            panel("4,096 clients")?,
        ],
    })
}

fn overload() -> io::Result<Chart> {
    let section = Section::read(&path(BENCHMARKS), "Overload")?;
    let panel = |title, owner, column| {
        let mut bars = Vec::new();
        for (label, row) in [
            ("250 offered (0.5 times)", "250"),
            ("500 offered (the capacity)", "500"),
            ("750 offered (1.5 times)", "750"),
            ("1,500 offered (3 times)", "1,500"),
            ("5,000 offered (10 times)", "5,000"),
        ] {
            bars.push(Bar(owner, label, section.figure(row, column, 0)?));
        }
        io::Result::Ok(Panel { title, bars })
    };
    Ok(Chart {
        title: "Overload: successful answers per second, by offered load",
        note: "Three nodes whose apply waits 2 ms, and a deadline of 10 s. More is better.",
        panels: vec![
            panel("raft-driver", Owner::Ours, "`server`")?,
            panel("openraft 0.10", Owner::Other, "openraft")?,
        ],
    })
}

fn durable_write() -> io::Result<Chart> {
    let section = Section::read(&path(BENCHMARKS), "One durable write")?;
    let columns = [("median", "median µs"), ("99th percentile", "p99 µs")];
    let rows = [
        (Owner::Ours, "raft-driver", "raft-driver"),
        (Owner::Ours, "paxos-driver", "paxos-driver"),
        (Owner::Other, "bare system calls", "baseline"),
    ];
    Ok(Chart {
        title: "One durable write: latency in µs",
        note: "Three processes on one machine, and one client. Lower is better.",
        panels: panels(&section, &columns, &rows)?,
    })
}

/// Each library's cheapest rows stand beside the core of the same protocol and commit style.
fn cores(heading: &str, note: &'static str) -> io::Result<Chart> {
    let section = Section::read(&path(BENCHMARKS), heading)?;
    let columns = [
        ("1 entry in flight", "w = 1"),
        ("1,024 in flight", "w = 1024"),
    ];
    #[rustfmt::skip]
    let rows = [
        (Owner::Ours, "raft-core, encoded", "raft-core, piggy-backed commit"),
        (Owner::Other, "raft-rs 0.7, nothing encoded", "raft-rs tuned, by value"),
        (Owner::Other, "raft-rs 0.7, encoded", "raft-rs tuned, wire"),
        (Owner::Ours, "paxos-core, encoded", "paxos-core, room for 4 KiB"),
        (Owner::Other, "omnipaxos 0.2, nothing encoded", "omnipaxos batch = w, by value"),
        (Owner::Other, "omnipaxos 0.2, encoded", "omnipaxos batch = w, wire"),
    ];
    Ok(Chart {
        title: "Consensus cores: instructions per committed entry",
        note,
        panels: panels(&section, &columns, &rows)?,
    })
}

fn kv_and_etcd() -> io::Result<Chart> {
    let section = Section::read(&path(BENCHMARKS), "Writes, and a large map")?;
    let panel = |title, row| {
        let bars = vec![
            Bar(Owner::Ours, "kv", section.figure(row, "kv", 0)?),
            Bar(Owner::Other, "etcd", section.figure(row, "etcd", 0)?),
        ];
        io::Result::Ok(Panel { title, bars })
    };
    Ok(Chart {
        title: "kv and etcd: durable writes",
        note: "Three nodes of each on one machine.",
        panels: vec![
            panel(
                "per second, 50 clients (more is better)",
                "writes a second, 1 in flight on each connection",
            )?,
            panel(
                "median µs, 1 client (lower is better)",
                "one client's write, median µs",
            )?,
        ],
    })
}

fn kv_and_redis() -> io::Result<Chart> {
    let section = Section::read(&path(BENCHMARKS), "Lists and sorted sets")?;
    let panel = |title, column| {
        let mut bars = Vec::new();
        for (row, kv, redis) in [
            ("`ZADD`", "ZADD, kv", "ZADD, Redis"),
            ("`ZRANK`", "ZRANK, kv", "ZRANK, Redis"),
            ("`ZRANGE` of one rank", "ZRANGE, kv", "ZRANGE, Redis"),
            ("`ZCOUNT`", "ZCOUNT, kv", "ZCOUNT, Redis"),
        ] {
            bars.push(Bar(Owner::Ours, kv, section.figure(row, column, 0)?));
            bars.push(Bar(Owner::Other, redis, section.figure(row, column, 1)?));
        }
        io::Result::Ok(Panel { title, bars })
    };
    Ok(Chart {
        title: "kv and Redis: µs of CPU time per command on a sorted set",
        note: "One node of each; kv keeps a journal, and Redis saves nothing. Lower is better.",
        panels: vec![
            panel("1,000 members", "1,000 members")?,
            panel("1,000,000 members", "1,000,000")?,
        ],
    })
}

#[test]
fn charts_match_the_tables() {
    for (name, chart) in charts().unwrap() {
        assert!(
            fs::read_to_string(path(name)).ok() == Some(chart.svg().unwrap()),
            "tools/bench/{name} is stale: run `cargo run -p bench -- charts`"
        );
    }
}
