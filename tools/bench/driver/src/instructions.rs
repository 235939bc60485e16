//! The instructions of a command on three nodes in one process, counted by callgrind.
//!
//! Each cell runs at two lengths, so that its start and its election cancel out.

use std::process::Command;

use anyhow::{Context as _, Result};

use crate::child;
use crate::contenders::{CONTENDERS, PEERS};

/// The commands in flight, and the two lengths. Between them lie several snapshots of openraft,
/// and with one in flight also of `server`.
const LOADS: [(usize, [usize; 2]); 2] = [(1, [2_500, 12_500]), (256, [10_240, 61_440])];

/// Valgrind counts each byte that `rep movsb` moves as an instruction, and glibc uses it for
/// large copies.
const GLIBC_WITHOUT_REP: &str =
    "glibc.cpu.x86_rep_movsb_threshold=1000000000:glibc.cpu.x86_rep_stosb_threshold=1000000000";

fn count(name: &str, in_flight: usize, commands: usize) -> Result<u64> {
    let profile = tempfile::NamedTempFile::new()?;
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--fair-sched=yes"])
        .arg(format!("--callgrind-out-file={}", profile.path().display()))
        .arg(std::env::current_exe()?)
        .args([child::FLAG, "cell", name])
        .args([in_flight, commands].map(|it| it.to_string()))
        .env("GLIBC_TUNABLES", GLIBC_WITHOUT_REP)
        .output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    let mut counts = text.lines().filter_map(|it| it.split_once("Collected : "));
    let count = counts.next().and_then(|it| it.1.trim().parse().ok());
    (count.filter(|_| output.status.success()))
        .with_context(|| format!("{name} has failed:\n{text}"))
}

pub(crate) fn measure() -> Result<()> {
    for (in_flight, [short, long]) in LOADS {
        let mut costs = Vec::new();
        for (name, _) in CONTENDERS {
            let extra = count(name, in_flight, long)?.checked_sub(count(name, in_flight, short)?);
            costs.push(extra.context("the longer run was cheaper")? as f64 / (long - short) as f64);
        }
        let least = costs[..PEERS].iter().copied().fold(f64::MAX, f64::min);
        println!("### Instructions of a command, all three nodes, {in_flight} in flight\n");
        println!("| | instructions | × openraft's least |\n|---|--:|--:|");
        for ((name, _), cost) in CONTENDERS.iter().zip(&costs) {
            println!("| {name} | {cost:.0} | {:.2} |", cost / least);
        }
        println!();
    }
    Ok(())
}
