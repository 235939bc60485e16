//! Fault injection against real processes: `kv demo` and `kv storm`.
//!
//! [`demo`] writes to a cluster while it kills the leaders, and checks that no acknowledged write
//! is lost. [`fault_test`] is a Jepsen-style test: it injects crashes, partitions, clock jumps and
//! full disks, and checks the clients' history for linearizability. The module `fuzz` has the fuzz
//! targets, which run in one process. `simulation` runs whole groups in virtual time, and exists
//! only in tests.

pub mod demo;
pub mod fault_test;
pub mod fuzz;
mod groups;
pub mod router;
#[cfg(test)]
#[deny(clippy::disallowed_methods)]
mod simulation;
