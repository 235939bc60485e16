//! Bounded model checking of the shipping code of `paxos-core`.
//!
//! Three members, each with a driver, a disk and an application. What was sent may arrive at any time, in any order, any number
//! of times, or never. Timers end whenever they are set. Drivers are swift, slow or lazy, members crash between any two steps,
//! and a write that is under way then was done or not.
//!
//! What is chosen follows from what the disks hold and have held, not from what members say: see `votes`.

mod judge;
mod log;
mod node;
mod register;
mod votes;
mod worlds;

pub use worlds::{SEEDED, Seeded, World, laws, worlds};

/// Members.
const NODES: usize = 3;
