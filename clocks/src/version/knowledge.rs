//! Version vectors with exceptions, for updates that arrive out of order.
//!
//! A replica keeps a [`Knowledge`] to recognise duplicate updates and to request missing ones. An
//! update is identified by a [`Dot`]: the replica that made it, and that replica's counter. For
//! each replica, the set holds a *base*, up to which all updates are known, and a *window*, a
//! bitmap of the next 64.

use core::fmt;
use core::iter::from_fn;
use core::ops::RangeInclusive;

use heapless::Vec;

use super::{Dot, Full, RetireError};
use crate::{BufferTooSmall, Canonical, Causality, DecodeError};

/// The set of updates that a replica has seen, with gaps: a version vector with exceptions
/// `[Malkhi05]`.
///
/// A [`VersionVector`](super::VersionVector) can only describe a prefix of each replica's updates.
/// If an update arrives before its predecessor, advancing the vector would lose the missing update
/// for good, because no peer would send it again. Discarding the early update means transferring it
/// twice.
///
/// So each replica's entry has a base, up to which all updates are known, and a 64-bit window for
/// the updates after it. The base advances when a gap closes, and [`gaps`](Knowledge::gaps) lists
/// the updates to request. Updates after the highest known one leave no gap. To find those, send
/// this set to a peer, and have the peer send back the updates that the set does not
/// [include](Knowledge::includes).
///
/// An update more than 64 beyond the base is rejected. It is not recorded as known, so it will be
/// sent again.
///
/// ```
/// use core::num::NonZeroU64;
///
/// use clocks::version::{Dot, Knowledge};
///
/// let change = |number| Dot { id: 'a', counter: NonZeroU64::new(number).unwrap() };
/// let mut known = Knowledge::<char, 4>::new();
/// known.insert(change(1))?;
/// known.insert(change(4))?;
/// assert!(known.gaps().eq([('a', 2..=3)]));
/// assert!(!known.insert(change(4))?); // a duplicate
/// known.insert(change(3))?;
/// known.insert(change(2))?;
/// assert_eq!(known.get('a'), 4);
/// # Ok::<(), clocks::version::InsertError>(())
/// ```
///
/// # Bounds
///
/// It takes `N` entries of an id and 16 bytes, plus a length. Insertion and lookup are binary
/// searches, and all other operations make one pass.
///
/// # Deviations
///
/// The paper lists any number of missing updates. This type uses a bit window, so that its size is
/// fixed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Knowledge<I, const N: usize> {
    /// Sorted by replica, without duplicates or empty entries.
    entries: Vec<(I, Entry), N, u16>,
}

impl<I, const N: usize> Knowledge<I, N> {
    /// Creates an empty set.
    #[inline]
    #[must_use]
    pub const fn new() -> Self {
        Self {
            entries: Vec::new(),
        }
    }
}

impl<I: Copy + Ord, const N: usize> Knowledge<I, N> {
    /// The counter up to which all updates of a replica are known, or 0 if its first is missing.
    #[inline]
    #[must_use]
    pub fn get(&self, id: I) -> u64 {
        self.entry(id).base
    }

    /// Whether the update `dot` is known.
    #[inline]
    #[must_use]
    pub fn includes(&self, dot: Dot<I>) -> bool {
        self.entry(dot.id).includes(dot.counter.get())
    }

    /// Records an update. Returns `false` if it was already known.
    ///
    /// # Errors
    ///
    /// [`InsertError`]; nothing changed. Do not apply or acknowledge the update.
    #[inline]
    pub fn insert(&mut self, dot: Dot<I>) -> Result<bool, InsertError> {
        let known = self.entry(dot.id);
        if known.includes(dot.counter.get()) {
            return Ok(false);
        }

        let updated = known.with(dot.counter.get());
        let updated = updated.ok_or(InsertError::TooFarAhead)?;
        let index = self.index(dot.id);
        if let Some(entry) = index.and_then(|index| self.entries.get_mut(index)) {
            entry.1 = updated;
            return Ok(true);
        }

        // The replica is new. Merging a set with this single entry inserts it in sorted order.
        let mut single = Self::new();
        let pushed = single.entries.push((dot.id, updated)).map_err(|_| Full);
        pushed
            .and_then(|()| self.merge(&single))
            .map_err(|Full| InsertError::NoPlace)?;
        Ok(true)
    }

    /// The ranges of missing counters below each replica's highest known update, in order of
    /// replica and counter.
    #[inline]
    pub fn gaps(&self) -> impl Iterator<Item = (I, RangeInclusive<u64>)> + '_ {
        let entries = self.entries.iter();
        entries.flat_map(|&(id, known)| known.gaps().map(move |gap| (id, gap)))
    }

    /// Adds all updates that `other` knows.
    ///
    /// Copy the updates themselves first, because they are not requested again once they are
    /// recorded. Merging is commutative and idempotent. A window cannot overflow, because the
    /// result starts from the higher base.
    ///
    /// # Errors
    ///
    /// [`Full`] if the result would have more than `N` replicas. Nothing changed.
    pub fn merge(&mut self, other: &Self) -> Result<(), Full> {
        // Build the result separately, so that a failure leaves this set unchanged.
        let mut merged = Vec::new();
        for (id, own, theirs) in self.pairs(other) {
            merged.push((id, own.merged(theirs))).map_err(|_| Full)?;
        }
        self.entries = merged;
        Ok(())
    }

    /// Compares the two sets by inclusion.
    #[must_use]
    pub fn causality(&self, other: &Self) -> Causality {
        let mut self_is_ahead = false;
        let mut other_is_ahead = false;
        for (_, own, theirs) in self.pairs(other) {
            self_is_ahead |= !theirs.is_superset_of(own);
            other_is_ahead |= !own.is_superset_of(theirs);
        }
        Causality::from_news(self_is_ahead, other_is_ahead)
    }

    /// Frees the entry of a replica that has made its `last` update.
    ///
    /// The [module](super) says when this is safe. If it is done too early, old updates reappear as
    /// new ones.
    ///
    /// # Errors
    ///
    /// [`RetireError`]; nothing changed.
    pub fn retire(&mut self, last: Dot<I>) -> Result<(), RetireError> {
        // The entry must hold exactly the updates up to `last`: none after it, and no gaps.
        let complete = Entry {
            base: last.counter.get(),
            window: 0,
        };
        let known = self.entry(last.id);
        if !complete.is_superset_of(known) {
            return Err(RetireError::NotLast);
        }
        if known != complete {
            return Err(RetireError::Missing);
        }
        self.entries.retain(|entry| entry.0 != last.id);
        Ok(())
    }

    /// Returns the index of a replica in `entries`, or `None` if it has no entry.
    #[inline]
    fn index(&self, id: I) -> Option<usize> {
        self.entries.binary_search_by(|entry| entry.0.cmp(&id)).ok()
    }

    /// The entry of a replica, which is empty if none of its updates is known.
    #[inline]
    fn entry(&self, id: I) -> Entry {
        let index = self.index(id);
        index
            .and_then(|index| self.entries.get(index))
            .map_or(Entry::EMPTY, |entry| entry.1)
    }

    /// Each replica that either set has, in order of id, with its entries in `self` and in `other`.
    /// A missing entry is given as an empty one.
    fn pairs(&self, other: &Self) -> impl Iterator<Item = (I, Entry, Entry)> {
        let mut ours = self.entries.iter().copied().peekable();
        let mut theirs = other.entries.iter().copied().peekable();
        from_fn(move || {
            let id = match (ours.peek(), theirs.peek()) {
                (Some(own), Some(their)) => own.0.min(their.0),
                (Some(only), None) | (None, Some(only)) => only.0,
                (None, None) => return None,
            };
            let own = ours.next_if(|entry| entry.0 == id);
            let their = theirs.next_if(|entry| entry.0 == id);
            let known = |entry: Option<(I, Entry)>| entry.map_or(Entry::EMPTY, |entry| entry.1);
            Some((id, known(own), known(their)))
        })
    }

    /// Validates and appends a decoded entry.
    fn push(&mut self, id: I, base: u64, window: u64) -> Result<(), DecodeError> {
        let known = Entry { base, window };
        let in_order = self.entries.last().is_none_or(|last| last.0 < id);
        if !in_order || !known.is_valid() {
            return Err(DecodeError::NotCanonical);
        }
        let pushed = self.entries.push((id, known));
        pushed.map_err(|_| DecodeError::Capacity)
    }
}

impl<I, const N: usize> Default for Knowledge<I, N> {
    fn default() -> Self {
        Self::new()
    }
}

/// The known updates of one replica.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Entry {
    /// All updates up to this counter are known.
    base: u64,
    /// Bit `k` stands for update `base + 1 + k`. Bit 0 is never set, because the base would then
    /// advance.
    window: u64,
}

impl Entry {
    const EMPTY: Self = Self { base: 0, window: 0 };

    /// Whether the update with this counter is known.
    #[inline]
    fn includes(self, counter: u64) -> bool {
        counter <= self.base || self.bit(counter).is_some_and(|bit| self.window & bit != 0)
    }

    /// Adds an update above the base, or returns `None` if it is beyond the window.
    #[inline]
    fn with(self, counter: u64) -> Option<Self> {
        let window = self.window | self.bit(counter)?;
        Some(Self { window, ..self }.normalised())
    }

    /// The union of two entries.
    fn merged(self, other: Self) -> Self {
        let (low, high) = if self.base <= other.base {
            (self, other)
        } else {
            (other, self)
        };
        let window = high.window | low.window_from(high.base);
        Self { window, ..high }.normalised()
    }

    /// Whether this entry includes every update of `other`.
    fn is_superset_of(self, other: Self) -> bool {
        // Update `self.base + 1` is always missing here, so `other` must not have a higher base.
        other.base <= self.base && other.window_from(self.base) & !self.window == 0
    }

    /// The ranges of missing counters, which are the runs of zeros below the window's highest set
    /// bit.
    fn gaps(self) -> impl Iterator<Item = RangeInclusive<u64>> {
        let Self {
            mut base,
            mut window,
        } = self;
        from_fn(move || {
            if window == 0 {
                return None;
            }

            // The run of zeros at the low end of the window is the next gap.
            let first = base.saturating_add(1);
            let missing = window.trailing_zeros();
            window = shift_right(window, missing.into());
            let last = base.saturating_add(missing.into());

            // Skip the known updates that follow the gap.
            let present = window.trailing_ones();
            window = shift_right(window, present.into());
            base = last.saturating_add(present.into());
            Some(first..=last)
        })
    }

    /// Whether the entry is non-empty and normalised, and has no update beyond `u64::MAX`.
    fn is_valid(self) -> bool {
        // The distance from the base to the highest known update.
        let highest = u64::BITS.saturating_sub(self.window.leading_zeros());
        self != Self::EMPTY
            && self.window & 1 == 0
            && self.base.checked_add(highest.into()).is_some()
    }

    /// Returns the bit of `window` that stands for the update `counter`, or `None` if the update is
    /// outside the window.
    #[inline]
    fn bit(self, counter: u64) -> Option<u64> {
        let index = counter.checked_sub(self.base)?.checked_sub(1)?;
        1_u64.checked_shl(u32::try_from(index).ok()?)
    }

    /// Returns the window as it would be with `base` as the base, which must be at least
    /// `self.base`.
    #[inline]
    fn window_from(self, base: u64) -> u64 {
        shift_right(self.window, base.saturating_sub(self.base))
    }

    /// Advances the base over the updates that follow it without a gap.
    #[inline]
    fn normalised(self) -> Self {
        let run = self.window.trailing_ones();
        Self {
            base: self.base.saturating_add(run.into()),
            window: shift_right(self.window, run.into()),
        }
    }
}

/// `bits >> count`, or zero if `count` is 64 or more.
#[inline]
fn shift_right(bits: u64, count: u64) -> u64 {
    let count = u32::try_from(count).ok();
    count.and_then(|count| bits.checked_shr(count)).unwrap_or(0)
}

/// The number of entries in 2 bytes, then each id with its base and window, in order of id.
impl<I: Canonical + Copy + Ord, const N: usize> Canonical for Knowledge<I, N> {
    const LEN_MAX: usize = u16::LEN_MAX + N * (I::LEN_MAX + 2 * u64::LEN_MAX);

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let len = u16::try_from(self.entries.len()).map_err(|_| BufferTooSmall)?;
        let mut rest = len.put(buffer)?;
        for (id, known) in &self.entries {
            rest = known.window.put(known.base.put(id.put(rest)?)?)?;
        }
        Ok(rest)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (len, mut rest) = u16::take(bytes)?;
        let mut knowledge = Self::new();
        for _ in 0..len {
            let (id, after_id) = I::take(rest)?;
            let (base, after_base) = u64::take(after_id)?;
            let (window, after_window) = u64::take(after_base)?;
            knowledge.push(id, base, window)?;
            rest = after_window;
        }
        Ok((knowledge, rest))
    }
}

/// Why an update could not be recorded. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum InsertError {
    /// The update is more than 64 beyond the replica's contiguous prefix. Request the missing
    /// updates, and insert this one when it is sent again.
    TooFarAhead,
    /// No slot is free, because updates of `N` other replicas are known. Retire replicas that are
    /// gone, or use a larger `N`.
    #[doc(alias = "NoSlot")]
    NoPlace,
}

impl fmt::Display for InsertError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooFarAhead => {
                "the change is too far ahead of the first missing one; close the gaps first"
            }
            Self::NoPlace => {
                "the version vector is full; retire a replica or increase its capacity"
            }
        })
    }
}

impl core::error::Error for InsertError {}

/// Serializes as a list of triples. Deserialization rejects a list that is not canonical.
#[cfg(feature = "serde")]
mod serde {
    use heapless::Vec;
    use serde::de::{Deserialize, Deserializer, Error};
    use serde::ser::{Serialize, Serializer};

    use super::Knowledge;

    impl<I: Serialize, const N: usize> Serialize for Knowledge<I, N> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            let entries = self.entries.iter();
            serializer.collect_seq(entries.map(|(id, known)| (id, known.base, known.window)))
        }
    }

    impl<'de, I: Deserialize<'de> + Copy + Ord, const N: usize> Deserialize<'de> for Knowledge<I, N> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let entries = Vec::<(I, u64, u64), N>::deserialize(deserializer)?;
            let mut knowledge = Self::new();
            for (id, base, window) in entries {
                knowledge.push(id, base, window).map_err(D::Error::custom)?;
            }
            Ok(knowledge)
        }
    }
}
