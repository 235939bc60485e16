//! All tests of this crate, in one program.

mod causal;
mod causal_storm;
mod chain;
mod chain_storm;
mod crdt;
mod golden;
mod golden_copies;
mod laws;
mod proof;
mod quorum_register;
mod quorum_register_storm;
mod reconcile;
mod serde_checks;
mod wrong_clock;
