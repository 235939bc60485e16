//! Tests against the papers, the invariants of all sans-IO machines, and bugs known from other
//! libraries.

mod awake;
mod detectors;
mod heartbeat;
mod phi;
mod simulation;
mod swim;
