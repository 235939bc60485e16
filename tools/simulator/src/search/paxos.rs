//! Bounded model checking of the shipping code of `paxos-core`.
//!
//! There are three members, each with a driver, a disk and an application. A message may arrive at
//! any time, in any order, any number of times, or never. A timer may fire whenever it is set.
//! Drivers are swift, slow or lazy. A member may crash between any two steps, and its write in
//! flight then either survives or is lost.
//!
//! Which value is chosen is derived from the disks' history, not from what members report; see
//! `votes`.

mod judge;
mod log;
mod node;
mod register;
mod votes;
mod worlds;

pub use worlds::{SEEDED, Seeded, World, laws, worlds};

/// Members.
const NODES: usize = 3;
