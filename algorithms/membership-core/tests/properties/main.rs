//! Tests against the papers, the invariants of all sans-IO machines, and bugs known from other
//! libraries.

#[macro_use]
extern crate test_tiers;

mod awake;
mod detectors;
mod extremes;
mod heartbeat;
mod phi;
mod simulation;
mod swim;
