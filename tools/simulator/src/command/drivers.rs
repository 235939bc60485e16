//! Simulates clusters of `raft-driver` nodes, one run per seed.

use std::process::ExitCode;

use clap::Args;
use proof_kit::{Seeds, Word};
use simulator::protocols::DRIVERS;

use super::prove;

/// Options of `drivers`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    #[command(flatten)]
    seeds: Seeds,
}

/// Runs them.
pub(crate) fn main(arguments: &Arguments) -> ExitCode {
    prove::work(&DRIVERS, &Word::Storms(arguments.seeds))
}
