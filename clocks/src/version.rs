//! Version vectors and dotted version vectors: detecting conflicts and missing updates.
//!
//! Replicas that accept updates without coordination must later find out what the other one lacks,
//! and whether one value supersedes another or conflicts with it. Ordering by wall time picks a
//! winner and silently loses the other write.
//!
//! Each replica numbers its own updates from 1. A replica id and such a counter identify an update,
//! and are called a [`Dot`]. A replica that has an update normally has all earlier ones from the
//! same source, so one counter per replica describes all that it has seen.
//!
//! | | what it holds | use it for |
//! |---|---|---|
//! | [`VersionVector`] | the updates seen, as one counter per replica | a file, a record, or the progress of a synchronisation |
//! | [`Dotted`] | one update and its causal past | versions that are stored separately |
//! | [`Siblings`] | the current values of a key and their causal context | **a replicated key that clients read and write** |
//! | [`Knowledge`] | the updates seen, with gaps | updates that arrive individually and out of order |
//!
//! # Bounds
//!
//! There is one entry for each replica that has ever made an update, and none for clients. All
//! types have a fixed size. An operation whose result does not fit fails and changes nothing.
//!
//! # When a replica leaves
//!
//! Its entry is never pruned automatically. A store that prunes old entries mistakes ancestors for
//! concurrent versions, so replaced values reappear as conflicts at every synchronisation. Instead,
//! the replicas can agree to `retire` it:
//!
//! 1. The leaving replica stops making updates. Before any replica goes on to step 2, confirm that
//!    all of them have its last update, and that none still holds a value that it wrote.
//! 2. Each replica calls `retire` with that last update, on every value of these types that it
//!    keeps.
//! 3. From then on, each replica also calls `retire` on any incoming context or replica state that
//!    still [has](VersionVector::get) an entry for the retired replica, before merging it. If that
//!    call fails, the input predates the agreement and must be discarded.
//! 4. Each replica drops late copies of the retired replica's individual updates. All replicas have
//!    seen them, but no vector records that any more.
//!
//! A replica that rejoins or loses its state must not count from 1 again under its old id, because
//! its new updates would look like ones that were already seen. Use an [`Incarnation`] as the id,
//! and give it a new epoch. [`Siblings::sync_checked`] detects some cases of reused counters.
//!
//! # Limits
//!
//! Incoming counters are trusted. A peer or client that forges them can hide updates, exhaust a
//! counter or fill the slots of other replicas. Input from untrusted sources, including contexts,
//! needs a signature.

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

/// Why a replica cannot be retired yet. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RetireError {
    /// That update or an earlier one has not been seen here, so synchronise first. This is also
    /// returned if the replica is already retired.
    Missing,
    /// The replica has made updates after the one that was passed as its last.
    NotLast,
    /// A value that the replica wrote is still current. Wait until it is replaced, or replace it.
    Current,
}

impl fmt::Display for RetireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => "the replica's last update has not been seen here; synchronise first",
            Self::NotLast => "the replica has made later updates; pass the dot of its last one",
            Self::Current => "a value written by the replica is still live; overwrite it first",
        })
    }
}

impl core::error::Error for RetireError {}
