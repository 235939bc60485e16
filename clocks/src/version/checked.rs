//! Synchronisation that detects a replica which has lost its state or shares its id.
//!
//! A [`Dot`] identifies a write by a replica id and that replica's counter. A replica that was
//! wiped or restored from a backup reuses counters. Two values then have the same dot, and
//! [`Siblings::sync`] treats them as one. The replica cannot detect that by itself, but a
//! comparison with a peer's [`Siblings`] set may show it.

use core::fmt;

use super::{Dot, Full, Siblings};

impl<I: Copy + Ord, V: Clone + PartialEq, const N: usize, const S: usize> Siblings<I, V, N, S> {
    /// As [`sync`](Siblings::sync) for replica `id`, which owns this set, but refuses if the two
    /// sets show that a dot was or would be used twice.
    ///
    /// This is only a safety net. A replica that has lost state must still take a new
    /// [`Incarnation`](super::Incarnation). The reuse of a dot becomes undetectable once one of the
    /// two values is replaced and the replica's counter has caught up.
    ///
    /// ```
    /// use clocks::version::{Siblings, SyncError, VersionVector};
    ///
    /// let mut peer = Siblings::<u8, &str, 3, 6>::new();
    /// let dot = peer.event(&VersionVector::new(), 1, "tea")?;
    ///
    /// // Replica 1 loses its disk and takes another write.
    /// let mut wiped = Siblings::<u8, &str, 3, 6>::new();
    /// wiped.event(&VersionVector::new(), 1, "milk")?;
    /// assert_eq!(wiped.sync_checked(1, &peer), Err(SyncError::DotReused(dot)));
    ///
    /// // Under a new id it replaces both values.
    /// let mut both = wiped.context().clone();
    /// both.merge(peer.context())?;
    /// wiped.event(&both, 11, "milk, tea")?;
    /// peer.sync_checked(2, &wiped)?;
    /// assert_eq!(peer, wiped);
    /// # Ok::<(), Box<dyn core::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`SyncError`]; nothing changed.
    pub fn sync_checked(&mut self, id: I, other: &Self) -> Result<(), SyncError<I>> {
        // A dot identifies one write, so it must have the same value in both sets.
        for (dot, value) in self.iter() {
            if other.value(dot).is_some_and(|theirs| theirs != value) {
                return Err(SyncError::DotReused(dot));
            }
        }
        // Only this replica makes updates under `id`, so no peer can know of more than it does.
        if other.context().get(id) > self.context().get(id) {
            return Err(SyncError::RolledBack);
        }
        self.sync(other).map_err(|Full| SyncError::Full)
    }
}

/// Why [`Siblings::sync_checked`] failed. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum SyncError<I> {
    /// The result would have more than `N` replicas; see [`Siblings::sync`].
    Full,
    /// The two sets have different values under this dot. Its replica has lost state or shares its
    /// id, and needs a new one. Read both sets, and write one value with their merged contexts.
    DotReused(Dot<I>),
    /// The other set has updates from this replica that this set lacks, so this replica has lost
    /// state or shares its id. Take a new id and write the old id's values again under it, because
    /// the other set may consider them replaced.
    RolledBack,
}

impl<I> fmt::Display for SyncError<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full => Full.fmt(f),
            Self::DotReused(_) => {
                f.write_str("two values have the same dot; give its replica a new id")
            }
            Self::RolledBack => {
                f.write_str("this replica has lost changes that it made; give it a new id")
            }
        }
    }
}

impl<I: fmt::Debug> core::error::Error for SyncError<I> {}
