//! Deterministic simulation of the state machines under restarts and under every hazard.

mod hybrid;
mod logical;
mod ntp;
mod siblings;

use proof_kit::{Judge, Process, Word};

const NEW_ID: &str = "Give the process a new id after its storage was wiped or restored.";
const CHECKSUM: &str = "Checksum each record, and do not start from a damaged one.";
const ONE_PROCESS: &str = "Run one process per id.";
const OWN_CLUSTER: &str = "Let the transport refuse messages of another cluster.";

/// Runs the restart schedule and the hazards, and checks that each invariant catches its planted
/// bug.
fn check<P: Process, J: Judge<P>>(name: &str, seeds: u64) {
    proof_kit::run::<P, J>(&Word::Faults, &[]).unwrap_or_else(|report| panic!("{report}"));
    harness::fault_table::verify::<P, J>(name, seeds);
}
