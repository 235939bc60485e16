//! Writes the steps of simulated Multi-Paxos nodes, for `check-paxos`.

use std::process::ExitCode;

use clap::Args;
use simulator::paxos::trace;

/// Options of `trace-paxos`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// Write whole runs, until they have this many steps.
    #[arg(long, default_value_t = 1_000_000)]
    steps: u64,
    /// The seed of the first run.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

pub(crate) fn main(arguments: &Arguments) -> ExitCode {
    let (mut seed, mut written) = (arguments.seed, 0);
    while written < arguments.steps {
        let (text, steps) = trace::run(seed);
        print!("{text}");
        (seed, written) = (seed.wrapping_add(1), written + steps);
    }
    println!("end");
    ExitCode::SUCCESS
}
