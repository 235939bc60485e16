//! Threshold, flexible, Fast Paxos, Byzantine, weighted, hierarchical, grid and tree quorums.
//!
//! # The problem
//!
//! Majorities are not always the best rule: reads may be frequent, members may differ, or lie, or stand in three places.
//! There is a rule for each of these cases, and for each a condition that is easy to get wrong and that shows only when
//! data is lost.
//!
//! # The idea
//!
//! Each rule is a constructor that checks its condition, and refuses with the two quorums that would miss each other.
//! What has been checked is a type, so that nobody has to remember it.
//!
//! | for | constructor |
//! |---|---|
//! | any number of equal members | [`Threshold::new`] |
//! | reads that are more frequent than writes, or the other way round | [`read_write`], [`ReadWrite::new`] |
//! | the two phases of Paxos | [`flexible`] |
//! | elections and commits of Raft | [`ElectCommit::new`] |
//! | the two kinds of round of Fast Paxos | [`fast`] |
//! | members that lie | [`dissemination`], [`masking`] |
//! | members with different numbers of votes | [`weighted_majority`] |
//! | sites, racks and machines | [`hierarchical`] |
//! | little work for each of many members | [`grid`], [`wall`] |
//! | one member that is better than the others | [`tree`], [`wall`] |
//! | writes that must always be taken | [`Sloppy::new`], which is no quorum system |
//!
//! [`change()`] says how to get from one rule to another while the group is running.
//!
//! # Bounds
//!
//! Up to 64 members; a system takes as much memory as its type says. Constructors that compare two arbitrary rules are
//! as slow as [`always_meet`](crate::intersection::always_meet); the others take a few steps for each member.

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
