//! Writes the steps of simulated Raft nodes, for `check-raft`.

use std::io::{BufWriter, ErrorKind, stdout};
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use simulator::raft_trace::{Stopped, write};
use simulator::{Bench, Oracle};

/// Options of `trace-raft`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// Write at least this many steps.
    #[arg(long, default_value_t = 1_000_000)]
    steps: u64,
    /// The seed of the first run.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Stop when one of these oracles fails, to compare them with the checker.
    #[arg(long)]
    oracles: Option<Oracles>,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Oracles {
    /// The five properties that are proved of the model.
    Properties,
    /// All oracles, including those that check single rules.
    All,
}

const PROPERTIES: Bench = Bench::only(Oracle::ElectionSafety)
    .with(Oracle::LogMatching)
    .with(Oracle::LeaderCompleteness)
    .with(Oracle::StateMachineSafety)
    .with(Oracle::Linearizability);

pub(crate) fn main(arguments: &Arguments) -> ExitCode {
    let oracles = match arguments.oracles {
        None => Bench::NONE,
        Some(Oracles::Properties) => PROPERTIES,
        Some(Oracles::All) => Bench::ALL,
    };
    let out = &mut BufWriter::with_capacity(1 << 16, stdout().lock());
    match write(arguments.seed, arguments.steps, oracles, out) {
        Ok(None) => return ExitCode::SUCCESS,
        Ok(Some(Stopped {
            seed,
            steps,
            violation,
        })) => eprintln!("FAILED: seed {seed} ({steps} in all): {violation}"),
        // The checker closes the pipe at the first wrong step.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
        Err(error) => eprintln!("cannot write the trace: {error}"),
    }
    ExitCode::FAILURE
}
