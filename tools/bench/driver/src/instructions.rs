//! The instructions of a command on three nodes in one process, counted by callgrind.
//!
//! Each cell runs at two lengths, so that its start and its election cancel out.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use bench_floor::figure;

use crate::child;
use crate::contenders::CONTENDERS;

/// The commands in flight, and the two lengths. Between them lie several snapshots of openraft,
/// and with one in flight also of `server`.
const LOADS: [(usize, [usize; 2]); 2] = [(1, [2_500, 12_500]), (256, [10_240, 61_440])];

/// Valgrind counts each byte that `rep movsb` moves as an instruction, and glibc uses it for
/// large copies.
const GLIBC_WITHOUT_REP: &str =
    "glibc.cpu.x86_rep_movsb_threshold=1000000000:glibc.cpu.x86_rep_stosb_threshold=1000000000";

fn count(name: &str, directory: &Path, in_flight: usize, commands: usize) -> Result<u64> {
    let profile = tempfile::NamedTempFile::new()?;
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--fair-sched=yes"])
        .arg(format!("--callgrind-out-file={}", profile.path().display()))
        .arg(std::env::current_exe()?)
        .args([child::FLAG, "cell", name])
        .arg(directory)
        .args([in_flight, commands].map(|it| it.to_string()))
        .env("GLIBC_TUNABLES", GLIBC_WITHOUT_REP)
        .output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    let mut counts = text.lines().filter_map(|it| it.split_once("Collected : "));
    let count = counts.next().and_then(|it| it.1.trim().parse().ok());
    (count.filter(|_| output.status.success()))
        .with_context(|| format!("{name} has failed:\n{text}"))
}

pub(crate) fn measure(directory: &Path) -> Result<()> {
    println!("### Instructions of a command\n");
    println!("| all three nodes | 1 in flight | 256 in flight |\n|---|--:|--:|");
    for (name, _) in CONTENDERS {
        let [alone, many] = LOADS.map(|(in_flight, [short, long])| {
            let count = |commands| count(name, directory, in_flight, commands);
            let extra = count(long)?.checked_sub(count(short)?);
            let extra = extra.context("the longer run was cheaper")?;
            anyhow::Ok(figure(extra as f64 / (long - short) as f64))
        });
        println!("| {name} | {} | {} |", alone?, many?);
    }
    println!();
    Ok(())
}
