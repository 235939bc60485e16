//! The current values of a replicated key, as in Dynamo and Riak.
//!
//! Writes that did not see each other are all kept, as *siblings*. Each replica holds one
//! [`Siblings`] set per key. It calls [`event`](Siblings::event) for a client's write, and
//! [`sync`](Siblings::sync) with the set of a peer. A write is identified by a [`Dot`]: the replica
//! that accepted it, and that replica's counter.

use core::cmp::Ordering;
use core::fmt;

use heapless::Vec;

use super::{Dot, Full, IncrementError, RetireError, VersionVector};
use crate::{BufferTooSmall, Canonical, Causality, DecodeError};

/// The current values of one replicated key and their causal context: a dotted version vector set
/// `[Almeida14]`.
///
/// Clients may read a key from one replica and write it through another, even during a partition. A
/// write must replace exactly the values that its client had read. Concurrent values (siblings)
/// must all be kept until a client that has read them resolves the conflict. A single version
/// vector with server ids cannot tell which siblings a client has read. So if two clients write in
/// turn, values pile up although they were replaced long ago.
///
/// Here each value keeps the id of the write that created it, its [`Dot`]. A read returns the
/// values and their [`context`](Siblings::context), which is one version vector for all of them.
/// The client sends the context back with its write, and [`event`](Siblings::event) drops the
/// values whose dots the context includes.
///
/// In a [`sync`](Siblings::sync), one side may lack a value that the other has. If that side's
/// context includes the value's dot, it has replaced the value. Otherwise the value is new to it.
///
/// ```
/// use clocks::version::{Siblings, VersionVector};
///
/// // Up to 3 replicas, up to 12 values: 4 written by each.
/// let mut left = Siblings::<u8, &str, 3, 12>::new();
/// left.event(&VersionVector::new(), 1, "milk")?;
/// let mut right = left.clone();
///
/// // Ada and Bob read the same list, then write through different replicas that cannot reach each other.
/// let (ada, bob) = (left.context().clone(), right.context().clone());
/// left.event(&ada, 1, "milk, bread")?;
/// right.event(&bob, 2, "milk, tea")?;
///
/// // After a sync, the value that both had read is gone, and both writes remain.
/// left.sync(&right)?;
/// assert!(left.values().eq(&["milk, bread", "milk, tea"]));
///
/// // Ada reads again and resolves the conflict.
/// let ada = left.context().clone();
/// left.event(&ada, 1, "milk, bread, tea")?;
/// right.sync(&left)?;
/// assert!(right.values().eq(&["milk, bread, tea"]));
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
///
/// # Bounds
///
/// The set stores `N` replica entries and up to `S` values with their dots, all inline. Each
/// replica may have written at most `S / N` of the current values, and `S < N` does not compile. So
/// a write can fail, at a point where the client can still be told, but a sync never runs out of
/// space for values. Replicas that use at most `N` ids in total can always synchronise. With many
/// replicas, keep `V` small, for example a reference to where the value is stored.
///
/// Every operation makes one pass over the entries and one over the values, with one or two binary
/// searches for each. Inserting a value shifts the values of higher replica ids by one position.
///
/// # Deleting
///
/// [`discard`](Siblings::discard) removes the values and keeps the context as a tombstone. A
/// replica that drops the context too gets the old values back from any peer that still has them.
///
/// # Migrating existing data
///
/// Data that predates this type has no dots. Have every replica write it into an empty set under
/// the same reserved id, which takes one of the `N` slots. The copies then have equal dots and
/// count as one value.
///
/// # Names
///
/// `sync`, `discard` and `event` are the paper's names, and [`context`](Siblings::context) is its
/// `join`. In the paper a server handles a write with `discard` and then `event`. Here `event` does
/// both.
///
/// # Deviations
///
/// The authors' implementation also keeps values without a dot, such as the merged value that its
/// `reconcile` creates. There is no way to tell whether such a value was replaced, so the result
/// depends on the order of syncs. Here every value has a dot, and
/// [`reconcile`](Siblings::reconcile) keeps one of the existing values, like their `lww`. To store
/// a merged value, write it with this set's context.
#[doc(alias = "DVVSet")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Siblings<I, V, const N: usize, const S: usize> {
    /// Every update that wrote or replaced a value.
    seen: VersionVector<I, N>,
    /// Sorted by dot. `seen` includes all dots, and each replica has at most `PER_REPLICA`.
    values: Vec<(Dot<I>, V), S, u16>,
}

impl<I, V, const N: usize, const S: usize> Siblings<I, V, N, S> {
    /// The maximum number of current values that one replica has written.
    ///
    /// In a sync, every surviving value of a given replica is in the set that has the higher
    /// counter for that replica. So if both sets keep this limit, so does the result.
    const PER_REPLICA: usize = {
        assert!(S >= N, "there must be room for one value of each replica");
        S / N
    };

    /// Creates an empty set.
    ///
    /// ```compile_fail,E0080
    /// clocks::version::Siblings::<u8, u8, 3, 2>::new(); // three replicas, but only two values
    /// ```
    #[inline]
    #[must_use]
    pub const fn new() -> Self {
        // Naming the constant triggers its compile-time check.
        let _: usize = Self::PER_REPLICA;
        Self {
            seen: VersionVector::new(),
            values: Vec::new(),
        }
    }

    /// The causal context, which a client must send back with a write that replaces these values.
    #[inline]
    #[must_use]
    pub const fn context(&self) -> &VersionVector<I, N> {
        &self.seen
    }

    /// The current values, in the same order on all replicas. More than one value is a conflict.
    #[inline]
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + ExactSizeIterator {
        self.values.iter().map(|(_, value)| value)
    }

    /// The current values with their dots.
    #[inline]
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (Dot<I>, &V)> + ExactSizeIterator
    where
        I: Copy,
    {
        self.values.iter().map(|(dot, value)| (*dot, value))
    }
}

impl<I: Copy + Ord, V, const N: usize, const S: usize> Siblings<I, V, N, S> {
    /// Writes `value` at replica `id`, which owns this set, for a client that had read `context`.
    ///
    /// It replaces the values that the context includes, so an empty context replaces nothing.
    ///
    /// The returned dot identifies the value. Do not use it as a context, because a vector up to
    /// that dot would include other writes that the client has not read. To replace its own value,
    /// a client must read again, or get the context and all values with the response.
    ///
    /// Persist the set before responding to the client. A replica that forgets an update reuses its
    /// dot.
    ///
    /// # Errors
    ///
    /// [`EventError`], with the value; nothing changed.
    pub fn event(
        &mut self,
        context: &VersionVector<I, N>,
        id: I,
        value: V,
    ) -> Result<Dot<I>, EventError<V>> {
        // Work on a copy of the vector, so that a failure changes nothing. The context is merged
        // first, so that the new dot is not one that the context already includes.
        let mut seen = self.seen.clone();
        let merged = seen.merge(context).map_err(|Full| IncrementError::NoPlace);
        let dot = match merged.and_then(|()| seen.increment(id)) {
            Ok(dot) => dot,
            Err(IncrementError::NoPlace) => return Err(EventError::NoPlace(value)),
            Err(IncrementError::Exhausted) => return Err(EventError::Exhausted(value)),
        };

        // This replica's values that the client has not read remain. Together with the new value,
        // they must not exceed `PER_REPLICA`.
        let survives = |(dot, _): &(Dot<I>, V)| !context.includes(*dot);
        let is_own_survivor = |sibling: &&(Dot<I>, V)| sibling.0.id == id && survives(sibling);
        if self.values.iter().filter(is_own_survivor).count() >= Self::PER_REPLICA {
            return Err(EventError::TooManySiblings(value));
        }

        self.values.retain(survives);
        self.insert(dot, value);
        self.seen = seen;
        Ok(dot)
    }

    /// Deletes the values that a client had read with `context`, and records the deletion.
    ///
    /// # Errors
    ///
    /// [`Full`] if the set and the context together have more than `N` replicas. Nothing changed.
    pub fn discard(&mut self, context: &VersionVector<I, N>) -> Result<(), Full> {
        self.seen.merge(context)?;
        self.values.retain(|(dot, _)| !context.includes(*dot));
        Ok(())
    }

    /// Keeps only the greatest value by `compare`, as for last-writer-wins. Ties go to the last one
    /// in [`values`](Siblings::values).
    ///
    /// This is not an update, so replicas that all do it converge without a new conflict. They must
    /// all use the same comparison, based only on the values. If two replicas each keep the value
    /// that the other drops, a sync loses both.
    ///
    /// If no value may be lost, a client must read all of them and write a merged one. Several
    /// clients that do so concurrently can create equal siblings, which this method reduces to one.
    pub fn reconcile(&mut self, mut compare: impl FnMut(&V, &V) -> Ordering) {
        let greatest = self.values.iter().max_by(|a, b| compare(&a.1, &b.1));
        let kept = greatest.map(|(dot, _)| *dot);
        self.values.retain(|(dot, _)| Some(*dot) == kept);
    }

    /// Merges another replica's set: adds its new values, and drops those that it has replaced.
    ///
    /// Syncing is commutative and idempotent, so replicas that have seen the same updates have
    /// equal sets. That holds only if no dot is reused, which
    /// [`sync_checked`](Siblings::sync_checked) tries to detect.
    ///
    /// # Errors
    ///
    /// [`Full`] if the result would have more than `N` replicas. Nothing changed, and each set
    /// remains usable. [Retire](Siblings::retire) replicas that are gone, or use a larger `N`. A
    /// larger type can decode this one's bytes if its `S / N` is no smaller. There is always room
    /// for the values.
    pub fn sync(&mut self, other: &Self) -> Result<(), Full>
    where
        V: Clone,
    {
        let seen_before = self.seen.clone();
        self.seen.merge(&other.seen)?;

        // Drop the values that `other` has seen and no longer holds. Doing that first makes room
        // for the new ones.
        self.values
            .retain(|(dot, _)| !other.seen.includes(*dot) || other.is_current(*dot));
        // Add only values that are new here. One that was seen before is present, or was replaced.
        for (dot, value) in &other.values {
            if !seen_before.includes(*dot) {
                self.insert(*dot, value.clone());
            }
        }
        Ok(())
    }

    /// Compares two sets by the updates that they have seen and the values that they have replaced.
    ///
    /// `After` or `Equal` means that a sync with `other` would not change this set.
    #[must_use]
    pub fn causality(&self, other: &Self) -> Causality {
        let seen = self.seen.causality(&other.seen);
        let self_is_ahead = matches!(seen, Causality::After | Causality::Concurrent);
        let other_is_ahead = matches!(seen, Causality::Before | Causality::Concurrent);

        // The vectors alone do not decide it: `discard` and `reconcile` can drop values without
        // changing the vector.
        Causality::from_news(
            self_is_ahead || self.has_replaced_any_of(other),
            other_is_ahead || other.has_replaced_any_of(self),
        )
    }

    /// Frees the entry of a replica that has made its `last` update of this key.
    ///
    /// The [module](super) says when this is safe. If it is done too early, replaced values
    /// reappear.
    ///
    /// # Errors
    ///
    /// [`RetireError`]; nothing changed.
    pub fn retire(&mut self, last: Dot<I>) -> Result<(), RetireError> {
        if self.values.iter().any(|(dot, _)| dot.id == last.id) {
            return Err(RetireError::Current);
        }
        self.seen.retire(last)
    }

    /// Whether this set still holds the value with this dot.
    fn is_current(&self, dot: Dot<I>) -> bool {
        self.value(dot).is_some()
    }

    /// The current value with this dot.
    pub(super) fn value(&self, dot: Dot<I>) -> Option<&V> {
        let found = self.values.binary_search_by(|(own, _)| own.cmp(&dot));
        self.values.get(found.ok()?).map(|(_, value)| value)
    }

    /// Whether `other` has a value that this set has seen and no longer holds.
    fn has_replaced_any_of(&self, other: &Self) -> bool {
        let is_replaced =
            |(dot, _): &(Dot<I>, V)| self.seen.includes(*dot) && !self.is_current(*dot);
        other.values.iter().any(is_replaced)
    }

    /// Inserts a value in dot order.
    fn insert(&mut self, dot: Dot<I>, value: V) {
        // This cannot fail, because no replica exceeds `PER_REPLICA`.
        let _: Result<(), _> = self.values.push((dot, value));
        // One step of insertion sort moves the new value into place.
        let mut unsorted = self.values.as_mut_slice();
        while let Some((last, rest)) = unsorted.split_last_mut() {
            match rest.last_mut() {
                Some(before) if before.0 > last.0 => core::mem::swap(before, last),
                _ => break,
            }
            unsorted = rest;
        }
    }

    /// Validates and appends a decoded value.
    fn push(&mut self, dot: Dot<I>, value: V) -> Result<(), DecodeError> {
        let in_order = self.values.last().is_none_or(|last| last.0 < dot);
        if !in_order || !self.seen.includes(dot) {
            return Err(DecodeError::NotCanonical);
        }

        // A replica's values are adjacent, so it has too many if the value `PER_REPLICA` positions
        // back is also its own.
        let first = self.values.len().checked_sub(Self::PER_REPLICA);
        let first = first.and_then(|index| self.values.get(index));
        if first.is_some_and(|(own, _)| own.id == dot.id) {
            return Err(DecodeError::Capacity);
        }
        let pushed = self.values.push((dot, value));
        pushed.map_err(|_| DecodeError::Capacity)
    }
}

impl<I, V, const N: usize, const S: usize> Default for Siblings<I, V, N, S> {
    fn default() -> Self {
        Self::new()
    }
}

/// The context, the number of values in 2 bytes, then each dot and its value, in dot order.
impl<I, V, const N: usize, const S: usize> Canonical for Siblings<I, V, N, S>
where
    I: Canonical + Copy + Ord,
    V: Canonical,
{
    const LEN_MAX: usize =
        VersionVector::<I, N>::LEN_MAX + u16::LEN_MAX + S * (Dot::<I>::LEN_MAX + V::LEN_MAX);

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let len = u16::try_from(self.values.len()).map_err(|_| BufferTooSmall)?;
        let mut rest = len.put(self.seen.put(buffer)?)?;
        for (dot, value) in &self.values {
            rest = value.put(dot.put(rest)?)?;
        }
        Ok(rest)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let mut set = Self::new();
        let (seen, rest) = Canonical::take(bytes)?;
        set.seen = seen;
        let (len, mut rest) = u16::take(rest)?;
        for _ in 0..len {
            let (dot, after_dot) = Canonical::take(rest)?;
            let (value, after_value) = V::take(after_dot)?;
            set.push(dot, value)?;
            rest = after_value;
        }
        Ok((set, rest))
    }
}

/// Why a write ([`Siblings::event`]) failed. The error returns the value, and nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum EventError<V> {
    /// This replica has written `S / N` of the current values, and the client had read none of
    /// them. Have the client read them and write a replacement, or call
    /// [`reconcile`](Siblings::reconcile).
    TooManySiblings(V),
    /// No slot is free: the set, the context and this replica make more than `N` replicas.
    /// [Retire](Siblings::retire) those that are gone, or use a larger `N`.
    #[doc(alias = "NoSlot")]
    NoPlace(V),
    /// The replica's counter has reached `u64::MAX`, possibly through a forged context. Continue
    /// with a new [`Incarnation`](super::Incarnation).
    Exhausted(V),
}

impl<V> fmt::Display for EventError<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooManySiblings(_) => {
                "too many unresolved siblings; read them and write with their context"
            }
            Self::NoPlace(_) => {
                "the version vector is full; retire a replica or increase its capacity"
            }
            Self::Exhausted(_) => "the counter of this replica is exhausted; use a new incarnation",
        })
    }
}

impl<V: fmt::Debug> core::error::Error for EventError<V> {}

/// Serializes as a pair of the context and a list of dots and values. Deserialization checks the
/// set's invariants.
#[cfg(feature = "serde")]
mod serde {
    use heapless::Vec;
    use serde::de::{Deserialize, Deserializer, Error};
    use serde::ser::{Serialize, Serializer};

    use super::{Dot, Siblings};

    impl<I, V, const N: usize, const S: usize> Serialize for Siblings<I, V, N, S>
    where
        I: Serialize,
        V: Serialize,
    {
        fn serialize<T: Serializer>(&self, serializer: T) -> Result<T::Ok, T::Error> {
            (&self.seen, &self.values).serialize(serializer)
        }
    }

    impl<'de, I, V, const N: usize, const S: usize> Deserialize<'de> for Siblings<I, V, N, S>
    where
        I: Deserialize<'de> + Copy + Ord,
        V: Deserialize<'de>,
    {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let mut set = Self::new();
            let values: Vec<(Dot<I>, V), S>;
            (set.seen, values) = Deserialize::deserialize(deserializer)?;
            for (dot, value) in values {
                set.push(dot, value).map_err(D::Error::custom)?;
            }
            Ok(set)
        }
    }
}
