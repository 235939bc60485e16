//! All tests of this crate, in one program.

#[macro_use]
extern crate test_tiers;

mod causal;
mod causal_simulation;
mod chain;
mod chain_simulation;
mod crdt;
mod extremes;
mod golden;
mod golden_copies;
mod invariants;
mod quorum_register;
mod quorum_register_simulation;
mod reconcile;
mod serde_checks;
mod support;
mod wrong_clock;
