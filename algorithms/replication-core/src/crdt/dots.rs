//! The dot store behind the sets, flags, map and multi-value register.
//!
//! Each of `N` replicas has a *slot*, and numbers its changes from 1. An entry's slot and sequence
//! number are its *dot* `[Almeida18]`. A `Lane` holds one slot's live entries, at most `Q` (the
//! *quota*), and the highest number seen from it. Those numbers together are the *causal context*.
//!
//! A dot is first unseen, then holds a value, then is removed, and a join takes the latest of these
//! stages. So a dot that was seen and has no entry was removed, and needs no tombstone. Entries are
//! sorted by number, so a join is one pass and never searches for a value.
//!
//! # Deviations
//!
//! In the paper a removal takes no dot. Here it does, so that the causal context tells exactly
//! which changes a state includes. A delta can then be checked against it, and the context never
//! has gaps that would need memory.
//!
//! Two values under one dot can only come from a replica that forgot a change. Both are dropped, so
//! the join stays commutative, associative and idempotent for all states that can be decoded.

use clocks::vector::Dense;
use heapless::Vec;

use super::{ChangeError, Gap};
use crate::Member;

/// The `seen` of a retired slot. It covers every number, so no unknown entry can arrive.
pub(super) const RETIRED: u64 = u64::MAX;

/// The unique id of a change: the slot of its replica, and its sequence number there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Dot {
    pub(super) slot: usize,
    pub(super) number: u64,
}

/// The entries of `N` replicas, at most `Q` of each.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "serde", serde(bound(serialize = "T: serde::Serialize")))]
#[cfg_attr(
    feature = "serde",
    serde(bound(deserialize = "T: serde::Deserialize<'de>"))
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Dots<T, const N: usize, const Q: usize> {
    #[cfg_attr(feature = "serde", serde(with = "super::slots"))]
    lanes: [Lane<T, Q>; N],
}

/// The entries and the causal context of one replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Lane<T, const Q: usize> {
    /// The number of the replica's latest known change. All its earlier changes are known too.
    seen: u64,
    /// The live values with their numbers, which rise from 1 up to `seen`.
    entries: Vec<(u64, T), Q>,
}

impl<T, const N: usize, const Q: usize> Dots<T, N, Q> {
    pub(super) const fn new() -> Self {
        Self {
            lanes: [Lane::EMPTY; N],
        }
    }

    /// Makes one change as `me`: drops the entries for which `replaces` is true, and adds `value`
    /// if there is one.
    pub(super) fn change(
        &mut self,
        me: Member,
        replaces: impl Fn(Dot, &T) -> bool,
        value: Option<T>,
    ) -> Result<(), ChangeError> {
        let slot = me.index();
        let own = self.lanes.get_mut(slot).ok_or(ChangeError::NoPlace)?;
        let number = own.seen.checked_add(1).ok_or(ChangeError::Overflow)?;

        // Check the quota first, so that a refusal changes nothing. A full slot still has room if
        // the change replaces one of its entries.
        let makes_room = |(number, old): &(u64, T)| {
            let number = *number;
            replaces(Dot { slot, number }, old)
        };
        if value.is_some() && own.entries.is_full() && !own.entries.iter().any(makes_room) {
            return Err(ChangeError::Quota);
        }

        own.seen = number;
        self.discard(replaces);
        if let (Some(value), Some(own)) = (value, self.lanes.get_mut(slot)) {
            // Cannot fail: the quota was checked above.
            let _: Result<(), _> = own.entries.push((number, value));
        }
        Ok(())
    }

    /// Drops the matching entries, as a change of `me` if there are any. Returns whether there were
    /// any.
    pub(super) fn remove(
        &mut self,
        me: Member,
        predicate: impl Fn(&T) -> bool,
    ) -> Result<bool, ChangeError> {
        let own = self.lanes.get(me.index()).ok_or(ChangeError::NoPlace)?;
        let number = own.seen.checked_add(1).ok_or(ChangeError::Overflow)?;
        let was_there = self.discard(|_, value| predicate(value));
        if was_there && let Some(own) = self.lanes.get_mut(me.index()) {
            own.seen = number;
        }
        Ok(was_there)
    }

    /// Retires the slot of a replica that is gone for good, as a change of `me`. Returns whether it
    /// was still in use.
    pub(super) fn retire(&mut self, me: Member, retired: Member) -> Result<bool, ChangeError> {
        let seen = |member: Member| self.lanes.get(member.index()).map(|lane| lane.seen);
        let (own, theirs) = seen(me).zip(seen(retired)).ok_or(ChangeError::NoPlace)?;
        if theirs == RETIRED {
            return Ok(false);
        }
        let number = own.checked_add(1).ok_or(ChangeError::Overflow)?;
        for (member, seen) in [(me, number), (retired, RETIRED)] {
            if let Some(lane) = self.lanes.get_mut(member.index()) {
                lane.seen = seen;
            }
        }
        Ok(true)
    }

    /// Drops entries, and returns whether there were any. It takes no dot, so the caller must count
    /// it as part of a change.
    pub(super) fn discard(&mut self, predicate: impl Fn(Dot, &T) -> bool) -> bool {
        let mut has_changed = false;
        for (slot, lane) in self.lanes.iter_mut().enumerate() {
            has_changed |= lane.retain(|(number, value)| {
                let number = *number;
                !predicate(Dot { slot, number }, value)
            });
        }
        has_changed
    }

    /// All entries with their dots, ordered by slot and then by number.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Dot, &T)> + Clone {
        self.lanes.iter().enumerate().flat_map(|(slot, lane)| {
            lane.entries.iter().map(move |(number, value)| {
                let number = *number;
                (Dot { slot, number }, value)
            })
        })
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> + Clone {
        let entries = self.lanes.iter().flat_map(|lane| lane.entries.iter());
        entries.map(|(_, value)| value)
    }

    /// How many more entries `me` may add.
    pub(super) fn room(&self, me: Member) -> usize {
        let own = self.lanes.get(me.index());
        own.map_or(0, |own| Q.saturating_sub(own.entries.len()))
    }

    /// The causal context: the number of the latest known change of each replica.
    pub(super) fn context(&self) -> Dense<N> {
        Dense::from_counters(self.lanes.each_ref().map(|lane| lane.seen))
    }
}

impl<T: Clone + Eq, const N: usize, const Q: usize> Dots<T, N, Q> {
    /// Merges `other` into this state, and returns whether anything changed.
    pub(super) fn join(&mut self, other: &Self) -> bool {
        let mut has_changed = false;
        for (own, theirs) in self.lanes.iter_mut().zip(&other.lanes) {
            has_changed |= own.merge(theirs, 0, &[]);
        }
        has_changed
    }

    /// Whether `peer` has seen more changes of `me`, or has another value under one of its dots.
    pub(super) fn has_lost_changes(&self, me: Member, peer: &Self) -> bool {
        let lanes = self.lanes.get(me.index()).zip(peer.lanes.get(me.index()));
        lanes.is_some_and(|(own, theirs)| {
            let is_reused = |(number, value): &(u64, T)| {
                let mut entries = theirs.entries.iter();
                entries.any(|other| other.0 == *number && other.1 != *value)
            };
            theirs.seen > own.seen || own.entries.iter().any(is_reused)
        })
    }

    /// Returns the entries that were added, and the numbers of those that were removed, since
    /// `before`.
    pub(super) fn since(&self, before: &Self) -> Delta<T, N, Q> {
        let mut steps = [Step::EMPTY; N];
        let lanes = self.lanes.iter().zip(&before.lanes);
        for (step, (lane, before)) in steps.iter_mut().zip(lanes) {
            step.base = before.seen;
            step.news.seen = lane.seen;

            // The pushes cannot fail: each list is a subset of a list with the same capacity.
            for entry in lane.after(before.seen) {
                let _: Result<(), _> = step.news.entries.push(entry.clone());
            }
            let mut keeps = lane.keeps(0, &[]);
            for (number, _) in before.entries.iter().filter(|entry| !keeps(entry)) {
                let _: Result<(), _> = step.removed.push(*number);
            }
        }
        Delta { steps }
    }

    /// Merges a delta, and returns whether anything changed. Fails if the delta builds on changes
    /// that this state has not seen.
    pub(super) fn apply(&mut self, delta: &Delta<T, N, Q>) -> Result<bool, Gap> {
        // Check all slots before changing any, so that a refused delta changes nothing.
        for (own, step) in self.lanes.iter().zip(&delta.steps) {
            let mut keeps = step.news.keeps(step.base, &step.removed);
            let kept = own.entries.iter().filter(|entry| keeps(entry)).count();
            // A correct delta always fits the quota. One that does not has left out a removal.
            if own.seen < step.base || kept + step.news.after(own.seen).count() > Q {
                return Err(Gap);
            }
        }

        let mut has_changed = false;
        for (own, step) in self.lanes.iter_mut().zip(&delta.steps) {
            has_changed |= own.merge(&step.news, step.base, &step.removed);
        }
        Ok(has_changed)
    }
}

impl<T, const Q: usize> Lane<T, Q> {
    const EMPTY: Self = Self {
        seen: 0,
        entries: Vec::new(),
    };

    /// Keeps the matching entries, and returns whether any was dropped.
    ///
    /// `Vec::retain` would bring `memmove` into the program, which is larger than a whole set on a
    /// Cortex-M0.
    fn retain(&mut self, mut stays: impl FnMut(&(u64, T)) -> bool) -> bool {
        let mut kept = 0;
        let mut index = 0;
        while let Some((before, [entry, ..])) = self.entries.split_at_mut_checked(index) {
            if stays(entry) {
                // Move the entry down to the first gap. There is none until an entry is dropped.
                if let Some(hole) = before.get_mut(kept) {
                    core::mem::swap(hole, entry);
                }
                kept += 1;
            }
            index += 1;
        }
        self.entries.truncate(kept);
        kept < index
    }

    /// The entries with a number above `seen`.
    fn after(&self, seen: u64) -> impl Iterator<Item = &(u64, T)> {
        self.entries.iter().filter(move |entry| entry.0 > seen)
    }
}

impl<T: Clone + Eq, const Q: usize> Lane<T, Q> {
    /// Returns a predicate that says whether an entry of another state survives a join with this
    /// lane. Pass it the entries in ascending order.
    ///
    /// If this lane is part of a delta, it lists no entries up to `base`, and `removed` has the
    /// numbers up to there that are gone. For a whole state, `base` is 0 and `removed` is empty.
    fn keeps<'a>(&'a self, base: u64, removed: &'a [u64]) -> impl FnMut(&(u64, T)) -> bool {
        let mut entries = self.entries.as_slice();
        move |entry| {
            // Both lists are sorted, so one pass over this lane serves all calls.
            while let [(number, _), rest @ ..] = entries
                && *number < entry.0
            {
                entries = rest;
            }
            if entry.0 <= base {
                return removed.iter().all(|number| *number != entry.0);
            }

            // An entry survives if this lane has not seen it yet, or still holds the same value.
            entry.0 > self.seen || entries.first() == Some(entry)
        }
    }

    /// Joins `other` into this lane, and returns whether anything changed. `base` and `removed` are
    /// as for `keeps`.
    fn merge(&mut self, other: &Self, base: u64, removed: &[u64]) -> bool {
        let has_changed = self.retain(other.keeps(base, removed)) || other.seen > self.seen;
        for entry in other.after(self.seen) {
            // This fits. If the other side has seen more, it also has every entry that stays here,
            // and for a delta `apply` has checked the count.
            let _: Result<(), _> = self.entries.push(entry.clone());
        }
        self.seen = self.seen.max(other.seen);
        has_changed
    }
}

/// The delta of a set, a flag, a map or a multi-value register; see
/// [`Crdt::since`](super::Crdt::since).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "serde", serde(bound(serialize = "T: serde::Serialize")))]
#[cfg_attr(
    feature = "serde",
    serde(bound(deserialize = "T: serde::Deserialize<'de>"))
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Delta<T, const N: usize, const Q: usize> {
    #[cfg_attr(feature = "serde", serde(with = "super::slots"))]
    steps: [Step<T, Q>; N],
}

/// The part of a delta that concerns one replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Step<T, const Q: usize> {
    /// The number up to which the receiver must have seen this replica's changes.
    base: u64,
    /// The entries after `base`, and the highest number that the sender has seen.
    news: Lane<T, Q>,
    /// The numbers up to `base` that are gone.
    removed: Vec<u64, Q>,
}

impl<T, const Q: usize> Step<T, Q> {
    const EMPTY: Self = Self {
        base: 0,
        news: Lane::EMPTY,
        removed: Vec::new(),
    };
}

/// Yields each value at its first occurrence. It takes quadratic time, but no memory.
pub(super) fn distinct<'a, T: Eq + 'a>(
    all: impl Iterator<Item = &'a T> + Clone,
) -> impl Iterator<Item = &'a T> {
    let from_start = all.clone();
    let is_first = move |(index, value): &(usize, &T)| {
        !from_start.clone().take(*index).any(|other| other == *value)
    };
    all.enumerate().filter(is_first).map(|(_, value)| value)
}

/// Implements `Default`, `Crdt` and `DetectLoss` for a type that wraps [`Dots`], or wraps another
/// such type.
macro_rules! forward {
    ([$($parameter:tt)*] $type:ty, $delta:ty $(, where $($element:ident),*)?) => {
        impl<$($parameter)*> Default for $type {
            fn default() -> Self {
                Self::new()
            }
        }

        impl<$($parameter)*> super::Crdt for $type $(where $($element: Clone + Eq),*)? {
            type Delta = $delta;

            fn join(&mut self, other: &Self) -> bool {
                self.0.join(&other.0)
            }

            fn since(&self, before: &Self) -> $delta {
                self.0.since(&before.0)
            }

            fn apply(&mut self, delta: &$delta) -> Result<bool, super::Gap> {
                self.0.apply(delta)
            }
        }

        impl<$($parameter)*> super::DetectLoss for $type $(where $($element: Clone + Eq),*)? {
            fn has_lost_changes(&self, me: Member, peer: &Self) -> bool {
                self.0.has_lost_changes(me, &peer.0)
            }
        }
    };
}
pub(super) use forward;

#[cfg(feature = "serde")]
mod formats {
    use heapless::Vec;
    use serde::de::{Deserialize, Deserializer, Error};

    use super::super::slots::Slot;
    use super::{Lane, Step};

    impl<T, const Q: usize> Slot for Lane<T, Q> {
        const UNUSED: Self = Self::EMPTY;

        fn is_unused(&self) -> bool {
            self.seen == 0
        }
    }

    impl<T, const Q: usize> Slot for Step<T, Q> {
        const UNUSED: Self = Self::EMPTY;

        fn is_unused(&self) -> bool {
            self.base == 0 && self.news.seen == 0 && self.removed.is_empty()
        }
    }

    /// A `Lane` as it is decoded, before its order is checked.
    #[derive(serde::Deserialize)]
    #[serde(rename = "Lane")]
    struct Unchecked<T, const Q: usize> {
        seen: u64,
        entries: Vec<(u64, T), Q>,
    }

    /// Rejects unsorted entries, because the size bound of a join depends on their order.
    impl<'de, T: Deserialize<'de>, const Q: usize> Deserialize<'de> for Lane<T, Q> {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            let Unchecked { seen, entries } = Unchecked::deserialize(from)?;
            let rises = |last, (number, _): &(u64, T)| (*number > last).then_some(*number);
            match entries.iter().try_fold(0, rises) {
                Some(last) if last <= seen => Ok(Self { seen, entries }),
                Some(_) | None => Err(D::Error::custom("the entries are damaged: out of order")),
            }
        }
    }
}
