//! Saves and restores the state of an [`Anchor`], for snapshots.
//!
//! An `Anchor` has a fixed number of buckets, each of which is *working* (it has a node) or *free*.
//! Lookups depend on the order in which buckets were freed, so a list of nodes is not enough. The
//! saved state has that order too, and restoring it replays the removals.

use core::fmt;

use super::{Anchor, Place};
use crate::{Identifier, hash};

/// One entry of a saved [`Anchor`]. There is one for each bucket.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Saved<I> {
    /// The index of a free bucket. These entries come first, in the order in which they were freed.
    Free(u16),
    /// The node of a working bucket. These entries follow, in bucket order.
    Node(I),
}

/// Why a saved [`Anchor`] was not restored.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum NotRestored {
    /// The memory is too small.
    NoRoom {
        /// The number of buckets needed.
        needed: usize,
    },
    /// The input is not the output of [`Anchor::saved`]. It is corrupt or incomplete.
    Damaged,
}

impl fmt::Display for NotRestored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoRoom { needed } => {
                write!(f, "the memory is too small: {needed} slots are needed")
            }
            Self::Damaged => f.write_str("the saved state is corrupt or truncated"),
        }
    }
}

impl core::error::Error for NotRestored {}

impl<I: Identifier, M: AsRef<[Place<I>]>> Anchor<I, M> {
    /// The complete state, to store in a snapshot together with [`applied`](Self::applied).
    pub fn saved(&self) -> impl Iterator<Item = Saved<I>> {
        // The `order` fields form an array of the working buckets and then the free ones, most
        // recently freed first. So read its free part backwards.
        let free = (self.working..self.capacity).rev();
        free.filter_map(|position| self.bucket(position))
            .map(|entry| Saved::Free(entry.order))
            .chain(crate::Placement::nodes(self).map(Saved::Node))
    }

    /// A hash of the table. Different tables have the same hash with a probability of 2^-64.
    ///
    /// Compare it between machines periodically, at the same [`applied`](Self::applied) index.
    /// Nothing else reveals that a change was lost or reordered.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        self.saved()
            .fold(u64::from(self.capacity), |digest, entry| {
                // The complement distinguishes a node from a free bucket with the same number.
                hash::mix64(match entry {
                    Saved::Free(bucket) => hash::mix64(digest) ^ u64::from(bucket),
                    Saved::Node(node) => !hash::mix64(digest) ^ node.into(),
                })
            })
    }
}

impl<I: Identifier, M: AsRef<[Place<I>]> + AsMut<[Place<I>]>> Anchor<I, M> {
    /// Restores a table from its [`saved`](Self::saved) state and the index of its last change.
    ///
    /// It keeps its number of buckets, even if `memory` is larger.
    ///
    /// ```
    /// use hashring::anchor::{Anchor, Change, Place, Saved};
    ///
    /// let mut nodes = Anchor::new([Place::unused(0u8); 8], &[1, 2, 3])?;
    /// nodes.apply(17, Change::Remove(1))?;
    ///
    /// let snapshot: (u64, Vec<Saved<u8>>) = (nodes.applied(), nodes.saved().collect());
    /// let restored = Anchor::restore([Place::unused(0); 8], snapshot.0, &snapshot.1)?;
    /// assert_eq!(restored.fingerprint(), nodes.fingerprint());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`NotRestored::NoRoom`] if `memory` has too few buckets, and [`NotRestored::Damaged`] if
    /// `saved` is not a valid state.
    pub fn restore(memory: M, applied: u64, saved: &[Saved<I>]) -> Result<Self, NotRestored> {
        let capacity = u16::try_from(saved.len()).map_err(|_| NotRestored::Damaged)?;
        if memory.as_ref().len() < saved.len() {
            return Err(NotRestored::NoRoom {
                needed: saved.len(),
            });
        }
        // A table has at least one node, and nodes come last.
        let Some(Saved::Node(any)) = saved.last() else {
            return Err(NotRestored::Damaged);
        };

        // Replay the removals in their original order, which rebuilds the successors and positions.
        let mut anchor = Self::all_working(memory, capacity, *any);
        let mut entries = saved.iter().peekable();
        while let Some(Saved::Free(number)) =
            entries.next_if(|entry| matches!(entry, Saved::Free(_)))
        {
            let is_working = *number < capacity
                && anchor
                    .bucket(*number)
                    .is_some_and(|bucket| bucket.working_after_removal == 0);
            if !is_working {
                return Err(NotRestored::Damaged);
            }
            anchor.free(*number);
        }

        // The remaining entries are the nodes of the buckets that are still working.
        let working = anchor.buckets.as_mut().iter_mut().take(capacity.into());
        for (bucket, entry) in working
            .filter(|bucket| bucket.working_after_removal == 0)
            .zip(entries)
        {
            match entry {
                Saved::Node(node) => bucket.node = *node,
                Saved::Free(_) => return Err(NotRestored::Damaged),
            }
        }

        // Reject a node that occurs in two buckets. `find` returns a node's first bucket.
        if (0..capacity)
            .zip(anchor.all_buckets())
            .any(|(number, bucket)| {
                bucket.working_after_removal == 0 && anchor.find(bucket.node) != Some(number)
            })
        {
            return Err(NotRestored::Damaged);
        }

        anchor.applied = applied;
        Ok(anchor)
    }
}
