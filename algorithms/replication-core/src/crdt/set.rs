//! Set CRDTs `[Almeida18]`: when an addition and a removal are concurrent, [`AddWins`] keeps the
//! element and [`RemoveWins`] drops it.
//!
//! Both wrap the dot store of `dots.rs`. Each of the `N` replicas writes only to its own *slot*,
//! which has room for `Q` entries, its *quota*. A *dot* identifies a change by its slot and
//! sequence number. A *context* is a version vector: the highest number seen from each slot.

use clocks::vector::Dense;

use super::ChangeError;
use super::dots::{Delta, Dot, Dots, RETIRED, distinct, forward};
use crate::Member;

/// A set in which a removal affects only the additions that it has seen (observed-remove set,
/// ORSWOT).
///
/// Each of `N` replicas may have added up to `Q` of the current elements. A removal on any replica
/// frees the entry, and leaves no tombstone. The set takes `N * Q` elements plus 8 bytes for each.
/// Every operation is one pass over the elements. The [module](super) has an example.
#[doc(alias("ORSet", "ORSWOT", "AWSet"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct AddWins<T, const N: usize, const Q: usize>(Dots<T, N, Q>);

impl<T, const N: usize, const Q: usize> AddWins<T, N, Q> {
    /// The empty set.
    #[must_use]
    pub const fn new() -> Self {
        Self(Dots::new())
    }

    /// How many more elements replica `me` may add.
    #[must_use]
    pub fn room(&self, me: Member) -> usize {
        self.0.room(me)
    }

    /// How many changes of each replica this state includes. Equal contexts mean equal states,
    /// unless a replica has [lost a change](super::DetectLoss) that it had sent. To decide whether
    /// to synchronise, compare a hash of the bytes instead.
    #[must_use]
    pub fn context(&self) -> Dense<N> {
        self.0.context()
    }
}

impl<T: Clone + Eq, const N: usize, const Q: usize> AddWins<T, N, Q> {
    /// Adds an element on replica `me`. If it is there already, it now survives concurrent removals
    /// and counts against the quota of `me`.
    ///
    /// # Errors
    ///
    /// [`ChangeError`]; nothing changed.
    pub fn insert(&mut self, me: Member, element: &T) -> Result<(), ChangeError> {
        let new = Some(element.clone());
        self.0.change(me, |_, old| old == element, new)
    }

    /// Removes an element on replica `me`, and returns whether it was there.
    ///
    /// # Errors
    ///
    /// [`ChangeError`], but never for the quota; nothing changed.
    pub fn remove(&mut self, me: Member, element: &T) -> Result<bool, ChangeError> {
        self.0.remove(me, |old| old == element)
    }

    /// Removes all elements that replica `me` has seen, and returns whether there were any.
    ///
    /// # Errors
    ///
    /// As [`remove`](Self::remove).
    pub fn clear(&mut self, me: Member) -> Result<bool, ChangeError> {
        self.0.remove(me, |_| true)
    }

    /// Whether the element is in the set.
    #[must_use]
    pub fn contains(&self, element: &T) -> bool {
        self.0.values().any(|own| own == element)
    }

    /// Each element once, in an order that is the same for equal states. Each step scans the
    /// earlier elements, to skip duplicates.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        distinct(self.0.values())
    }
}

// Implements `Default`, `Crdt` and `DetectLoss` by delegating to the dot store.
forward!([T, const N: usize, const Q: usize] AddWins<T, N, Q>, Delta<T, N, Q>, where T);

/// A set in which a removal also beats the additions that it has not seen, as a revoked permission
/// should.
///
/// A removal leaves a tombstone (a *mark*), which takes one of its replica's `Q` entries. The next
/// addition of the element replaces the mark. [`forget`](Self::forget) frees marks that every
/// replica has seen. Without it, a replica that removes `Q` different elements has used its quota,
/// and only [`revoke`](Self::revoke) still removes. [`retire`](Self::retire) a replica that is gone
/// for good, or `forget` waits for it.
///
/// ```
/// use replication_core::{Member, crdt::{Crdt, RemoveWins}};
///
/// let (door, desk) = (Member::FIRST, Member::new(1).unwrap());
/// let (mut at_door, mut at_desk) = (RemoveWins::<u32, 2, 4>::new(), RemoveWins::new());
/// at_door.insert(door, &7)?;
/// at_desk.remove(desk, &7)?;
/// at_door.join(&at_desk);
/// at_desk.join(&at_door);
/// assert!(!at_door.contains(&7));
///
/// assert_eq!(at_desk.forget(desk, &[at_door.context(), at_desk.context()]), Ok(1));
/// assert_eq!(at_desk.room(desk), 4);
/// # Ok::<(), replication_core::crdt::ChangeError>(())
/// ```
#[doc(alias = "RWSet")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct RemoveWins<T, const N: usize, const Q: usize>(Dots<(T, bool), N, Q>);

/// Whether a [`RemoveWins::revoke`] left a tombstone. The element is out of the set in both cases.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
#[must_use = "without a mark, a concurrent addition brings the element back"]
pub enum Revoked {
    /// The removal left a mark, which also beats concurrent additions.
    Marked,
    /// The quota had no room for a mark, so only the additions seen here are removed. Revoke the
    /// element again when there is room.
    Unmarked,
}

/// An entry of a [`RemoveWins`] is a pair of an element and a flag. This flag marks an addition.
const ADDED: bool = true;
/// The flag of a tombstone.
const REMOVED: bool = false;

impl<T, const N: usize, const Q: usize> RemoveWins<T, N, Q> {
    /// The empty set.
    #[must_use]
    pub const fn new() -> Self {
        Self(Dots::new())
    }

    /// How many more elements replica `me` may add or remove.
    #[must_use]
    pub fn room(&self, me: Member) -> usize {
        self.0.room(me)
    }

    /// How many changes of each replica this state includes. Equal contexts mean equal states,
    /// unless a replica has [lost a change](super::DetectLoss) that it had sent. To decide whether
    /// to synchronise, compare a hash of the bytes instead.
    #[must_use]
    pub fn context(&self) -> Dense<N> {
        self.0.context()
    }
}

impl<T: Clone + Eq, const N: usize, const Q: usize> RemoveWins<T, N, Q> {
    /// Adds an element on replica `me`.
    ///
    /// # Errors
    ///
    /// [`ChangeError`]; nothing changed.
    pub fn insert(&mut self, me: Member, element: &T) -> Result<(), ChangeError> {
        self.put(me, element, (element.clone(), ADDED))
    }

    /// Removes an element on replica `me`. It leaves a mark even if the element is not there, since
    /// an addition may be in flight.
    ///
    /// # Errors
    ///
    /// [`ChangeError`]; nothing changed, so **the element stays** if the quota is used. For
    /// permissions use [`revoke`](Self::revoke).
    pub fn remove(&mut self, me: Member, element: &T) -> Result<(), ChangeError> {
        self.put(me, element, (element.clone(), REMOVED))
    }

    /// Removes an element on replica `me`, even if the quota has no room for a mark.
    ///
    /// # Errors
    ///
    /// [`ChangeError`], but never for the quota; nothing changed.
    pub fn revoke(&mut self, me: Member, element: &T) -> Result<Revoked, ChangeError> {
        match self.remove(me, element) {
            Err(ChangeError::Quota) => {
                // The marks of other replicas stay: they still beat concurrent additions.
                let is_addition = |old: &(T, bool)| old.0 == *element && old.1 == ADDED;
                self.0.remove(me, is_addition).map(|_| Revoked::Unmarked)
            }
            result => result.map(|()| Revoked::Marked),
        }
    }

    /// Retires the slot of a replica that is gone for good, as a change of `me`, and returns
    /// whether it was still in use. [`forget`](Self::forget) no longer waits for it.
    ///
    /// The retired replica's changes that are known here stay. A change that arrives later loses
    /// its own entry, so it cannot bring a forgotten element back. But it still removes the entries
    /// that it replaced: a late addition can remove its element, and a late removal another
    /// replica's mark. So stop the replica, join the states of all others first, and accept no
    /// state from it afterwards.
    ///
    /// # Errors
    ///
    /// [`ChangeError`], but never for the quota; nothing changed.
    pub fn retire(&mut self, me: Member, retired: Member) -> Result<bool, ChangeError> {
        self.0.retire(me, retired)
    }

    /// Frees the entries of removed elements whose changes every replica has seen, and returns the
    /// number of these elements. The elements of the set stay the same.
    ///
    /// `contexts[slot]` is the [`context`](Self::context) of a state that this replica has received
    /// from that slot and joined. The list includes the context of `me`. Old contexts are safe and
    /// free less. Nothing is freed if the list lacks a replica that has made a change, or if a
    /// replica had made changes that are missing here. A timeout cannot replace this: it would
    /// bring removed elements back. The context of a [retired](Self::retire) slot is ignored, and
    /// may be missing at the end.
    ///
    /// # Errors
    ///
    /// [`ChangeError`], but never for the quota; nothing changed.
    pub fn forget(&mut self, me: Member, contexts: &[Dense<N>]) -> Result<usize, ChangeError> {
        let known = self.context();
        known.get(me.index()).ok_or(ChangeError::NoPlace)?;

        // This state must include every change that each replica had made as of its context. A
        // missing change could be an addition that only the mark would beat.
        let has_caught_up = |(slot, seen): (usize, &u64)| match contexts.get(slot) {
            Some(context) => context.get(slot) <= Some(*seen),
            None => (*seen == 0 || *seen == RETIRED) && slot != me.index(),
        };
        if !known.counters().iter().enumerate().all(has_caught_up) {
            return Ok(0);
        }

        // A change is stable once every replica that is not retired has seen it.
        let is_stable = |dot: Dot| {
            let has_seen = |context: &Dense<N>| context.get(dot.slot) >= Some(dot.number);
            let mut contexts = contexts.iter().enumerate();
            contexts.all(|(slot, context)| has_seen(context) || known.get(slot) == Some(RETIRED))
        };

        // The additions that a mark has beaten must be stable too: another replica could still
        // replace the mark without them.
        let mut freed = 0;
        // The entries before this dot must stay, so each search resumes there.
        let mut resume_at = Dot { slot: 0, number: 0 };
        loop {
            let can_forget = |(dot, (element, kind)): &(Dot, &(T, bool))| {
                let is_unstable =
                    |(dot, old): (Dot, &(T, bool))| old.0 == *element && !is_stable(dot);
                *dot >= resume_at && *kind == REMOVED && !self.0.iter().any(is_unstable)
            };
            let Some((dot, (element, _))) = self.0.iter().find(can_forget) else {
                return Ok(freed);
            };
            let element = element.clone();
            resume_at = dot;

            // The whole call is one change of `me`, so only the first removal takes a dot.
            if freed == 0 {
                self.0.remove(me, |old| old.0 == element)?;
            } else {
                self.0.discard(|_, old| old.0 == element);
            }
            freed += 1;
        }
    }

    /// Whether the element is in the set.
    #[must_use]
    pub fn contains(&self, element: &T) -> bool {
        let mut entries = self.0.values().filter(|(own, _)| own == element);
        let is_added = |entry: &(T, bool)| entry.1 == ADDED;
        // A single mark beats any number of concurrent additions.
        entries.next().is_some_and(is_added) && entries.all(is_added)
    }

    /// Each element once, in an order that is the same for equal states. Each step is two passes
    /// over the entries.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        let elements = self.0.values().map(|(element, _)| element);
        distinct(elements).filter(|element| self.contains(element))
    }

    /// Replaces all entries of `element` by `entry`, as a change of `me`.
    fn put(&mut self, me: Member, element: &T, entry: (T, bool)) -> Result<(), ChangeError> {
        self.0.change(me, |_, old| old.0 == *element, Some(entry))
    }
}

forward!([T, const N: usize, const Q: usize] RemoveWins<T, N, Q>, Delta<(T, bool), N, Q>, where T);
