//! The crate against the papers as they are written, the laws of the family, and the traps of others.

mod awake;
mod detectors;
mod heartbeat;
mod phi;
mod storm;
mod swim;
