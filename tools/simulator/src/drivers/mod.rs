//! Simulation of `raft-driver` with any state machine, beside nodes with a hand-written loop.
//!
//! [`World`](crate::World) drives each Raft node itself, so it cannot test a driver. Here the
//! production driver runs on asynchronous storage, and is checked by what clients and operators
//! observe. [`Laws`] holds the invariants, each with an injected fault that it detects on its own.
//!
//! To test your own [`State`](raft_driver::State) in whole clusters, add a command generator
//! ([`Asked`]), as `examples/tickets.rs` does.

mod bare;
mod disk;
mod driven;
mod invariants;
mod state;

pub use driven::{Drivable, Driven, Fact, Wish};
pub use invariants::Laws;
pub use state::Asked;
