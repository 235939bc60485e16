//! A sparse map from process id to counter, shared by vector clocks and version vectors.
//!
//! The two are separate public types because they count different things: a vector clock counts
//! every event, including receives, and a version vector counts only updates.
//!
//! Entries are sorted by id, so two maps are compared or merged in one pass. Zero counters are not
//! stored, so each value has one representation, and equality, hashing and encoding can work
//! directly on the entries.
//!
//! A map takes `N` entries of an id and 8 bytes, plus a length. Lookup is a binary search, and all
//! other operations are linear.

use core::cmp::Ordering;
use core::fmt;

use heapless::Vec;

use crate::{BufferTooSmall, Canonical, Causality, DecodeError};

/// At most `N` non-zero counters, by id. An absent id has the counter zero.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct Counters<I, const N: usize> {
    /// Pairs of `(id, counter)`, sorted by id, without duplicates or zeros. The length is a `u16`,
    /// as in the encoding.
    entries: Vec<(I, u64), N, u16>,
}

/// There is no room for one more process. Nothing changed. Use a type with a larger capacity.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Full;

impl fmt::Display for Full {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the clock has no free slot for another process; increase its capacity")
    }
}

impl core::error::Error for Full {}

impl<I, const N: usize> Counters<I, N> {
    #[inline]
    pub(crate) const fn new() -> Self {
        Self {
            entries: Vec::new(),
        }
    }
}

impl<I: Copy + Ord, const N: usize> Counters<I, N> {
    /// The counter of `id`.
    #[inline]
    pub(crate) fn get(&self, id: I) -> u64 {
        let index = self.index(id);
        index
            .and_then(|index| self.entries.get(index))
            .map_or(0, |entry| entry.1)
    }

    /// Raises the counter of `id` to at least `minimum`. Fails if that needs a new entry and the
    /// map is full.
    #[inline]
    pub(crate) fn raise(&mut self, id: I, minimum: u64) -> Result<(), Full> {
        let index = self.index(id);
        match index.and_then(|index| self.entries.get_mut(index)) {
            Some(entry) => entry.1 = entry.1.max(minimum),
            None if minimum > 0 => self.merge_entries(&[(id, minimum)])?,
            // Zero counters are not stored.
            None => {}
        }
        Ok(())
    }

    /// Takes the pointwise maximum with `other`.
    #[inline]
    pub(crate) fn merge(&mut self, other: &Self) -> Result<(), Full> {
        self.merge_entries(&other.entries)
    }

    /// Sets the counter of `id` back to zero.
    pub(crate) fn forget(&mut self, id: I) {
        self.entries.retain(|entry| entry.0 != id);
    }

    /// Compares the counters pointwise.
    pub(crate) fn causality(&self, other: &Self) -> Causality {
        let mut self_is_ahead = false;
        let mut other_is_ahead = false;
        let mut ours = self.entries.as_slice();
        let mut theirs = other.entries.as_slice();

        // Walk both lists in order of id. An id that only one side has puts that side ahead,
        // because stored counters are never zero.
        while let ([own, own_rest @ ..], [their, their_rest @ ..]) = (ours, theirs) {
            match own.0.cmp(&their.0) {
                Ordering::Less => {
                    self_is_ahead = true;
                    ours = own_rest;
                }
                Ordering::Greater => {
                    other_is_ahead = true;
                    theirs = their_rest;
                }
                Ordering::Equal => {
                    self_is_ahead |= own.1 > their.1;
                    other_is_ahead |= own.1 < their.1;
                    ours = own_rest;
                    theirs = their_rest;
                }
            }
            if self_is_ahead & other_is_ahead {
                return Causality::Concurrent;
            }
        }

        // A side with entries left over has counters that the other lacks, so it is ahead.
        Causality::from_news(
            self_is_ahead | !ours.is_empty(),
            other_is_ahead | !theirs.is_empty(),
        )
    }

    /// The non-zero counters, in order of id.
    #[inline]
    pub(crate) fn iter(
        &self,
    ) -> impl DoubleEndedIterator<Item = (I, u64)> + ExactSizeIterator + '_ {
        self.entries.iter().copied()
    }

    /// The number of non-zero counters.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The number of entries that a merge with `other` would have.
    pub(crate) fn len_merged(&self, other: &Self) -> usize {
        self.len()
            .saturating_add(self.count_missing(&other.entries))
    }

    /// Merges a sorted list of non-zero counters in place, back to front, so that no entry moves
    /// twice.
    fn merge_entries(&mut self, mut others: &[(I, u64)]) -> Result<(), Full> {
        // Every entry here is a pair, whose `.0` is the id and whose `.1` is the counter.
        let Some(&filler) = others.first() else {
            return Ok(());
        };

        // Our first `unmerged` entries have not been moved yet. `filler` only pads the new slots
        // until they are overwritten.
        let mut unmerged = self.entries.len();
        let len = unmerged.saturating_add(self.count_missing(others));
        // Only this step can fail, and it comes before any change.
        self.entries.resize(len, filler).map_err(|_| Full)?;

        for index in (0..len).rev() {
            // Once `others` is used up, our remaining entries are already in their slots.
            let Some((other, others_rest)) = others.split_last() else {
                break;
            };
            let own_index = unmerged.checked_sub(1);
            let own = own_index.and_then(|own_index| self.entries.get(own_index).copied());
            // The slot gets the highest id that is left in either list.
            let entry = match own {
                Some(own) if own.0 > other.0 => {
                    unmerged = unmerged.saturating_sub(1);
                    own
                }
                Some(own) if own.0 == other.0 => {
                    unmerged = unmerged.saturating_sub(1);
                    others = others_rest;
                    (own.0, own.1.max(other.1))
                }
                _ => {
                    others = others_rest;
                    *other
                }
            };
            if let Some(slot) = self.entries.get_mut(index) {
                *slot = entry;
            }
        }
        Ok(())
    }

    /// The position of the entry for `id`, if it has one.
    #[inline]
    fn index(&self, id: I) -> Option<usize> {
        self.entries.binary_search_by(|entry| entry.0.cmp(&id)).ok()
    }

    /// The number of ids in the sorted list `others` that have no entry here.
    fn count_missing(&self, others: &[(I, u64)]) -> usize {
        let mut ours = self.entries.iter().map(|entry| entry.0).peekable();
        let is_missing = |other: &&(I, u64)| {
            // Both lists are sorted, so an id that is skipped here matches no later one either.
            while ours.next_if(|own| *own < other.0).is_some() {}
            ours.peek() != Some(&other.0)
        };
        others.iter().filter(is_missing).count()
    }

    /// Validates and appends a decoded entry.
    fn push(&mut self, entry: (I, u64)) -> Result<(), DecodeError> {
        let in_order = self.entries.last().is_none_or(|last| last.0 < entry.0);
        if entry.1 == 0 || !in_order {
            return Err(DecodeError::NotCanonical);
        }
        self.entries.push(entry).map_err(|_| DecodeError::Capacity)
    }
}

/// Encodes the number of entries in two bytes, and then each id and its counter.
impl<I: Canonical + Copy + Ord, const N: usize> Canonical for Counters<I, N> {
    const LEN_MAX: usize = u16::LEN_MAX + N * (I::LEN_MAX + u64::LEN_MAX);

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let len = u16::try_from(self.len()).map_err(|_| BufferTooSmall)?;
        let mut rest = len.put(buffer)?;
        for (id, counter) in self.iter() {
            rest = counter.put(id.put(rest)?)?;
        }
        Ok(rest)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (len, mut rest) = u16::take(bytes)?;
        let mut counters = Self::new();
        for _ in 0..len {
            let (id, after_id) = I::take(rest)?;
            let (counter, after_counter) = u64::take(after_id)?;
            counters.push((id, counter))?;
            rest = after_counter;
        }
        Ok((counters, rest))
    }
}

/// Serializes as a list of pairs. Deserialization rejects a list that is not canonical.
#[cfg(feature = "serde")]
mod serde {
    use heapless::Vec;
    use serde::de::{Deserialize, Deserializer, Error};
    use serde::ser::{Serialize, Serializer};

    use super::Counters;

    impl<I: Serialize, const N: usize> Serialize for Counters<I, N> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            self.entries.serialize(serializer)
        }
    }

    impl<'de, I: Deserialize<'de> + Copy + Ord, const N: usize> Deserialize<'de> for Counters<I, N> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let entries = Vec::<(I, u64), N>::deserialize(deserializer)?;
            let mut counters = Self::new();
            for entry in entries {
                counters.push(entry).map_err(D::Error::custom)?;
            }
            Ok(counters)
        }
    }
}
