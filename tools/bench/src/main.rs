//! Benchmarks of the cores beside other libraries and a baseline, in one run.
//!
//! `tools/bench/README.md` has the figures, with the command and the method of each.

mod alloc;
mod calls;
mod charts;
mod consensus;
mod contender;
mod driven;
mod flatness;
mod floor;
mod liars;
mod looped;
mod measure;
mod members;
mod omni;
mod once;
mod others;
mod ours;
mod paxos;
mod quorums;
mod raft_rs;
mod replicas;
mod rings;
mod stamps;
mod stuck;
mod suite;
mod table;

use std::io;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};

use crate::contender::Load;
use crate::measure::{Effort, has_valgrind};
use crate::suite::{Cell, Selection};

#[derive(Parser)]
#[command(
    about = "Benchmarks these crates against other libraries and a baseline (the rows named `floor`), in one run",
    args_conflicts_with_subcommands = true
)]
struct Cli {
    #[command(subcommand)]
    suite: Option<Suite>,
    #[command(flatten)]
    options: Options,
}

#[derive(Subcommand)]
enum Suite {
    /// Replicated logs: what an entry, a heartbeat round and an election cost the whole cluster (the default)
    Consensus(Options),
    /// raft-driver: what an entry costs through it, beside the loop without it
    Driver(Options),
    /// pbft-core: what an entry costs among four members, beside Raft, without the cryptography
    #[command(visible_alias = "byzantine")]
    Liars(Options),
    /// Logical clocks: what a stamp, a comparison and a merge cost
    Clocks(Options),
    /// Quorum systems: what counting, checking and optimising cost
    Quorums(Options),
    /// Rings and tables: what finding a key's owner and changing the nodes cost, how even the shares are
    Rings(Options),
    /// Failure detectors: what a probe costs, and how often a large group has a false positive
    Members(Options),
    /// Breakers and rate limits: what a decision costs
    Calls(Options),
    /// CRDTs and reconciliation: what a merge costs, and finding the keys that differ
    Replicas,
    /// The cost of the next entry, by history length and by log window occupancy
    Flatness,
    /// Liveness: which message losses leave an entry undecided for ever?
    #[command(visible_alias = "liveness")]
    Stuck(stuck::Effort),
    /// Draws the charts in tools/bench/charts from the tables of the pages, and measures nothing
    Charts,
    /// One cell, run and verified without measuring: what is started under callgrind
    #[command(hide = true)]
    Cell(CellArgs),
}

#[derive(Args, Clone)]
struct Options {
    /// Three nodes and 16-byte entries only, short runs
    #[arg(long)]
    quick: bool,
    /// Count instructions too (needs valgrind; takes minutes)
    #[arg(long)]
    instructions: bool,
    /// Only libraries whose name contains this; may be given several times
    #[arg(long, value_name = "PART")]
    only: Vec<String>,
    /// Only the cells with entries or keys of this length, even with --quick
    #[arg(long, value_name = "LENGTH")]
    bytes: Option<usize>,
    /// Runs of each cell
    #[arg(long, default_value_t = 11, value_name = "ODD")]
    repeats: usize,
}

#[derive(Args)]
struct CellArgs {
    group: String,
    name: String,
    members: usize,
    payload_bytes: usize,
    window: usize,
    batches: usize,
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    if std::env::current_exe().is_ok_and(|path| path.ends_with("release/bench")) {
        eprintln!("The published figures are measured with `--profile lto`, not `--release`.");
    }
    let done = match cli.suite {
        None => run(consensus::plan, cli.options),
        Some(Suite::Consensus(options)) => run(consensus::plan, options),
        Some(Suite::Driver(options)) => run(driven::plan, options),
        Some(Suite::Liars(options)) => run(liars::plan, options),
        Some(Suite::Clocks(options)) => run(stamps::plan, options),
        Some(Suite::Quorums(options)) => {
            run(quorums::plan, options).inspect(|()| quorums::heavy::print())
        }
        Some(Suite::Rings(options)) => run(rings::plan, options).inspect(|()| rings::print()),
        Some(Suite::Members(options)) => {
            run(members::plan, options).inspect(|()| members::alarms::print())
        }
        Some(Suite::Calls(options)) => run(calls::plan, options),
        Some(Suite::Replicas) => {
            replicas::print();
            Ok(())
        }
        Some(Suite::Flatness) => flatness::run(),
        Some(Suite::Stuck(effort)) => {
            stuck::run(effort);
            Ok(())
        }
        Some(Suite::Charts) => charts::write(),
        Some(Suite::Cell(cell)) => run_cell(&cell),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(plan: fn(bool) -> Vec<Cell>, options: Options) -> io::Result<()> {
    let countable = options.instructions && has_valgrind();
    if options.instructions && !countable {
        eprintln!(
            "Instructions are not counted: valgrind is missing (on Debian: apt-get install valgrind)."
        );
    }
    let selection = Selection {
        quick: options.quick,
        instructions: countable,
        only: options.only,
        effort: Effort {
            repeats: options.repeats.max(1) | 1,
            run_nanos: if options.quick { 5_000_000 } else { 20_000_000 },
        },
    };
    let mut cells = plan(selection.quick && options.bytes.is_none());
    if let Some(bytes) = options.bytes {
        cells.retain(|(_, load)| load.payload_bytes == bytes);
        if cells.is_empty() {
            let advice = format!("this suite has no cell of {bytes} bytes; leave out --bytes");
            return Err(io::Error::other(advice));
        }
    }
    suite::run(cells, &selection)
}

fn run_cell(cell: &CellArgs) -> io::Result<()> {
    let Some(contender) = suite::find(&cell.group, &cell.name) else {
        return Err(io::Error::other(format!(
            "no contender `{}` in `{}`",
            cell.name, cell.group
        )));
    };
    let mut cluster = (contender.build)(Load {
        members: cell.members,
        payload_bytes: cell.payload_bytes,
        window: cell.window,
    });
    cluster.run(cell.batches);
    cluster.verify(cell.batches);
    Ok(())
}
