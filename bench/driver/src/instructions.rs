//! The instructions of a command on three nodes in one process, counted by callgrind.
//!
//! Each cell runs at two lengths, so that its start and its election cancel out.

mod peer;
mod server;

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::child;

/// Runs a workload and checks the result. Takes the total and the in-flight number of commands.
type Cell = fn(usize, usize) -> Result<()>;

/// The others are compared with the first two.
const CELLS: [(&str, Cell); 5] = [
    ("openraft, nothing encoded", peer::run::<false>),
    ("openraft, encoded", peer::run::<true>),
    ("`server`, frames in memory", server::run_in_memory),
    ("`server`, TCP", server::run_over_tcp),
    ("`Node`", run_nodes),
];

/// The commands in flight, and the two lengths. Between them lie several snapshots of openraft,
/// and with one in flight also of `server`.
const LOADS: [(usize, [usize; 2]); 2] = [(1, [2_500, 12_500]), (256, [10_240, 61_440])];

/// Valgrind counts each byte that `rep movsb` moves as an instruction, and glibc uses it for
/// large copies.
const GLIBC_WITHOUT_REP: &str =
    "glibc.cpu.x86_rep_movsb_threshold=1000000000:glibc.cpu.x86_rep_stosb_threshold=1000000000";

/// 16 bytes, which no encoding of integers shortens.
type Payload = (u64, u64);

const fn command(number: usize) -> Payload {
    (!(number as u64), u64::MAX)
}

/// A state that depends on each command and on their order.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Tally {
    sum: u64,
    commands: usize,
    order: u64,
}

impl Tally {
    const fn add(&mut self, (inverted, _): Payload) {
        self.sum += !inverted;
        self.commands += 1;
        self.order = self.order.wrapping_mul(31).wrapping_add(inverted);
    }

    /// Checks that all nodes have applied the commands up to this number, in the same order.
    fn verify(tallies: &[Tally], commands: usize) -> Result<()> {
        let wanted = Tally {
            sum: (0..commands as u64).sum(),
            commands,
            order: tallies[0].order,
        };
        ensure!(
            tallies == [wanted; 3],
            "the nodes have {tallies:?}, and not {wanted:?}"
        );
        Ok(())
    }
}

fn run_nodes(in_flight: usize, commands: usize) -> Result<()> {
    let mut nodes = bench_nodes::Nodes::new(16 << 20);
    for _ in 0..commands / in_flight {
        nodes.execute(in_flight);
    }
    nodes.verify(commands);
    Ok(())
}

/// The child process under callgrind.
pub(crate) fn run_cell(name: &str, in_flight: usize, commands: usize) -> Result<()> {
    let cell = CELLS.iter().find(|cell| cell.0 == name);
    cell.context("the cell is unknown")?.1(in_flight, commands)
}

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
        for (name, _) in CELLS {
            let extra = count(name, in_flight, long)?.checked_sub(count(name, in_flight, short)?);
            costs.push(extra.context("the longer run was cheaper")? as f64 / (long - short) as f64);
        }
        println!("### Instructions of a command, all three nodes, {in_flight} in flight\n");
        println!("| | instructions | times fewer than row 1 | than row 2 |\n|---|--:|--:|--:|");
        for ((name, _), cost) in CELLS.iter().zip(&costs) {
            let (first, second) = (costs[0] / cost, costs[1] / cost);
            println!("| {name} | {cost:.0} | {first:.1} | {second:.1} |");
        }
        println!();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cell_applies_all_commands_on_all_nodes() {
        for (name, cell) in CELLS {
            cell(8, 400).unwrap_or_else(|error| panic!("{name}: {error:#}"));
        }
    }

    #[test]
    fn a_lost_or_reordered_command_is_noticed() {
        let tally = |numbers: &[usize]| {
            let mut tally = Tally::default();
            numbers.iter().for_each(|it| tally.add(command(*it)));
            tally
        };
        let whole = tally(&[0, 1, 2]);
        assert!(Tally::verify(&[whole; 3], 3).is_ok());
        assert!(Tally::verify(&[tally(&[0, 1]); 3], 3).is_err());
        assert!(Tally::verify(&[whole, whole, tally(&[0, 2, 1])], 3).is_err());
    }
}
