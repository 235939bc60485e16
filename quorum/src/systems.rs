//! Threshold, flexible, Fast Paxos, Byzantine, weighted, hierarchical, grid and tree quorums.
//!
//! Majorities are not always the best choice. Reads may be frequent, and members may be unequal,
//! Byzantine, or spread over sites. Each case has its own quorum system, with a safety condition
//! that is easy to get wrong and whose violation shows only when data is lost.
//!
//! The constructors here check those conditions, and return two disjoint quorums if one fails. The
//! returned type records that the check has passed.
//!
//! | For | Constructor |
//! |---|---|
//! | any number of equal members | [`Threshold::new`] |
//! | more reads than writes, or the reverse | [`read_write`], [`ReadWrite::new`] |
//! | the two phases of Paxos | [`flexible`] |
//! | elections and commits of Raft | [`ElectCommit::new`] |
//! | classic and fast rounds of Fast Paxos | [`fast`] |
//! | Byzantine members | [`dissemination`], [`masking`] |
//! | members with different numbers of votes | [`weighted_majority`] |
//! | sites, racks and machines | [`hierarchical`] |
//! | a low load on each of many members | [`grid`], [`wall`] |
//! | one member that is stronger than the others | [`tree`], [`wall`] |
//! | writes that must always be accepted | [`Sloppy::new`], which is not a quorum system |
//!
//! [`change()`] says how to switch safely from one system to another in a running group.
//!
//! # Costs
//!
//! A system has at most 64 members and a fixed size. Constructors that compare two arbitrary
//! systems are as slow as [`always_meet`](crate::intersection::always_meet). The others take a few
//! steps per member.

mod change;
mod counting;
mod nested;
mod pair;
#[cfg(feature = "serde")]
mod serde;
mod sloppy;
mod threshold;

pub use change::{Both, Change, change};
pub use counting::{
    Fast, Sizes, TooFewMembers, dissemination, fast, flexible, masking, read_write,
};
pub use nested::{Level, grid, hierarchical, tree, wall, weighted_majority};
pub use pair::{ElectCommit, ReadWrite};
pub use sloppy::Sloppy;
pub use threshold::{Threshold, ThresholdError};
