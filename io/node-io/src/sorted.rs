//! A map and a set in a sorted vector, for what a node keeps about each of a few peers.
//!
//! The compiler makes a copy of `BTreeMap` for each type of key and value, and each copy takes most
//! of a second to optimise. Every program that depends on a driver pays for all of them. These types
//! have the same calls and the same order in a fraction of the code. An insertion or a removal moves
//! the later entries, so a collection that grows with the load or the state stays a `BTreeMap`.
//!
//! The drivers use them too. They are not a stable API.

mod map;
mod set;

pub use map::{Entry, SortedMap};
pub use set::SortedSet;

#[cfg(test)]
mod tests;
