//! Version vectors and dotted version vectors: detecting conflicts and missing updates.
//!
//! # The problem
//!
//! Several replicas of some data accept changes without asking each other. When they meet again, each needs to know
//! what the other lacks, and whether two values are old and new or were written without knowledge of each other. Wall
//! clocks pick a winner and lose the other write in silence.
//!
//! # The idea
//!
//! A replica numbers its own changes, 1, 2, 3 and so on. Its identifier and such a number name a change: a [`Dot`].
//! Whoever knows a change of a replica normally knows all earlier ones too, so that one number for each replica says all
//! that is known.
//!
//! | | what it says | use it for |
//! |---|---|---|
//! | [`VersionVector`] | the changes known, as one number for each replica | a file or record, the state of a synchronisation |
//! | [`Dotted`] | one change and what its writer knew | versions that are stored one by one |
//! | [`Siblings`] | the current values of a key and what they replaced | **a replicated key that clients read and write** |
//! | [`Knowledge`] | the changes known, with gaps | changes that arrive one by one and out of order |
//!
//! # Bounds
//!
//! One entry for each replica that has ever made a change; clients, of which there are many more, take none. All memory
//! is in the types. What finds no room is refused whole.
//!
//! # When a replica leaves
//!
//! Its entry stays, and nothing here ever drops one by itself: a store that drops old entries takes ancestors for
//! strangers, shows replaced values again as conflicts, and goes on doing so each time two replicas meet. What can be
//! done is to `retire` it by agreement:
//!
//! 1. The replica makes no more changes, and every other one knows its last and has none of its values. Ask them all
//!    before the first one goes on.
//! 2. Each of them calls `retire` with that last change, on every value of these types that it keeps.
//! 3. From then on they do the same to whatever arrives, a context or a copy from another replica, if it still
//!    [has](VersionVector::get) an entry for the one that left, and before it is merged. If that is refused, it is from
//!    before the agreement and of no use any more.
//! 4. They drop late copies of single changes that the replica made. Everybody has seen them, but no vector can say so any
//!    more.
//!
//! A replica that comes back, or that lost its memory, must not count from 1 again under its old name: its new changes
//! would look like old ones that everybody has seen. Use an [`Incarnation`] as the identifier and give it a new epoch.
//! [`Siblings::sync_checked`] reports a replica that did not, where two sets show it.
//!
//! # What this does not do
//!
//! Numbers that arrive are believed. A peer or client that invents some can hide changes, use up a counter or take the
//! places of other replicas, so what comes from strangers needs a signature. That goes for contexts as well.

mod checked;
mod dot;
mod dotted;
mod knowledge;
mod siblings;
mod vector;

pub use crate::counters::Full;
pub use checked::SyncError;
pub use dot::{Dot, Incarnation};
pub use dotted::Dotted;
pub use knowledge::{InsertError, Knowledge};
pub use siblings::{EventError, Siblings};
pub use vector::{IncrementError, VersionVector};

use core::fmt;

/// Why a replica cannot be forgotten yet. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RetireError {
    /// That change, or one before it, is not known here. Synchronise first. Also if the replica has been retired already.
    Missing,
    /// The replica has made later changes. The caller is mistaken about the last one.
    NotLast,
    /// A value that the replica wrote is still current. Wait until it is replaced, or replace it.
    Current,
}

impl fmt::Display for RetireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => "the last change of the replica is not known here; synchronise first",
            Self::NotLast => "the replica has made later changes; find out its last one",
            Self::Current => "a value of the replica is still current; replace it first",
        })
    }
}

impl core::error::Error for RetireError {}
