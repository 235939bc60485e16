//! A map whose values are counters, registers, flags and sets (observed-remove map) `[Almeida18]`.
//!
//! Each *entry* is a key with one [`Field`], tagged with a *dot*: the replica that added it, and
//! that replica's sequence number. Each of `N` replicas may hold `Q` entries, its *quota*.
//!
//! All values share one store of dots. If each had its own, a key that is removed and reused would
//! count from 1 again, and a join would mistake its new changes for old ones.

use clocks::hybrid::Time;
use clocks::vector::Dense;

use super::ChangeError;
use super::dots::{Delta, Dot, Dots, distinct, forward};
use crate::Member;

/// Counters, registers, flags and sets by key, under one quota.
///
/// The method decides the type, and values of different types under one key do not disturb each
/// other. So two replicas cannot disagree about what a key is. For nested maps use a tuple as the
/// key, and [`retain`](Self::retain) to remove a branch.
///
/// | value | change | read | entries that it takes of a replica's `Q` |
/// |---|---|---|---|
/// | counter | [`add`](Self::add) | [`count`](Self::count) | one, once the replica has counted |
/// | multi-value register | [`write`](Self::write) | [`values`](Self::values) | one, until it is overwritten |
/// | register, last writer wins | [`write_at`](Self::write_at) | [`latest`](Self::latest) | one, until it is overwritten |
/// | flag, enable wins | [`enable`](Self::enable), [`disable`](Self::disable) | [`is_enabled`](Self::is_enabled) | one while it is on |
/// | set, add wins | [`insert`](Self::insert), [`discard`](Self::discard) | [`contains`](Self::contains), [`elements`](Self::elements) | one for each element |
///
/// [`remove`](Self::remove) drops the entries that the replica has seen under a key, and concurrent
/// changes survive it. A concurrent [`add`](Self::add) keeps all that its replica has counted under
/// that key, not only the last amount. A key exists while it has an entry, so an empty set is no
/// key. Every operation is one or two passes over all entries.
///
/// ```
/// use replication_core::{Member, crdt::{Crdt, Map}};
///
/// let (ada, bob) = (Member::FIRST, Member::new(1).unwrap());
/// let mut hers = Map::<&str, &str, 2, 8>::new();
/// hers.insert(ada, &"cart", &"milk")?;
/// hers.add(ada, &"visits", 1)?;
/// let mut his = hers.clone();
///
/// hers.remove(ada, &"cart")?;
/// his.insert(bob, &"cart", &"tea")?;
/// his.add(bob, &"visits", 1)?;
/// hers.join(&his);
/// assert!(hers.elements(&"cart").eq(&["tea"]));
/// assert_eq!(hers.count(&"visits"), 2);
/// # Ok::<(), replication_core::crdt::ChangeError>(())
/// ```
///
/// # Errors
///
/// Every change can return a [`ChangeError`], and then nothing changed. The quota never refuses a
/// removal.
#[doc(alias = "ORMap")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Map<K, T, const N: usize, const Q: usize>(Dots<(K, Field<T>), N, Q>);

/// The part of a key's value that one entry of a [`Map`] holds.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Field<T> {
    /// The total that one replica has added to the counter.
    Share(i64),
    /// A value of the multi-value register.
    Value(T),
    /// A value of the last-writer-wins register.
    Stamped(Time, T),
    /// The flag is on.
    Enabled,
    /// An element of the set.
    Element(T),
}

impl<K, T, const N: usize, const Q: usize> Map<K, T, N, Q> {
    /// The empty map.
    #[must_use]
    pub const fn new() -> Self {
        Self(Dots::new())
    }

    /// How many more entries replica `me` may add.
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

impl<K: Clone + Eq, T: Clone + Eq, const N: usize, const Q: usize> Map<K, T, N, Q> {
    /// Adds `amount`, which may be negative, to the counter. The share of each replica must fit
    /// into an `i64`.
    pub fn add(&mut self, me: Member, key: &K, amount: i64) -> Result<(), ChangeError> {
        // Each replica keeps its running total in one entry, which every `add` replaces.
        let is_own = |dot: Dot| dot.slot == me.index();
        let own = self.shares(key).find(|(dot, _)| is_own(*dot));
        let share = own.map_or(0, |(_, share)| share).checked_add(amount);
        let share = Field::Share(share.ok_or(ChangeError::Overflow)?);
        self.put(me, key, share)
    }

    /// Replaces the values of the multi-value register.
    pub fn write(&mut self, me: Member, key: &K, value: &T) -> Result<(), ChangeError> {
        self.put(me, key, Field::Value(value.clone()))
    }

    /// Writes the last-writer-wins register. This replaces every value that `me` has seen, whatever
    /// `time` is. Concurrent writes are ordered by time and then by slot.
    pub fn write_at(
        &mut self,
        me: Member,
        key: &K,
        time: Time,
        value: &T,
    ) -> Result<(), ChangeError> {
        self.put(me, key, Field::Stamped(time, value.clone()))
    }

    /// Switches the flag on.
    pub fn enable(&mut self, me: Member, key: &K) -> Result<(), ChangeError> {
        self.put(me, key, Field::Enabled)
    }

    /// Switches the flag off, and returns whether it was on.
    pub fn disable(&mut self, me: Member, key: &K) -> Result<bool, ChangeError> {
        self.remove_field(me, key, &Field::Enabled)
    }

    /// Adds an element to the set.
    pub fn insert(&mut self, me: Member, key: &K, element: &T) -> Result<(), ChangeError> {
        self.put(me, key, Field::Element(element.clone()))
    }

    /// Removes an element from the set, and returns whether it was there.
    pub fn discard(&mut self, me: Member, key: &K, element: &T) -> Result<bool, ChangeError> {
        self.remove_field(me, key, &Field::Element(element.clone()))
    }

    /// Removes a key with all its values, and returns whether it was there.
    pub fn remove(&mut self, me: Member, key: &K) -> Result<bool, ChangeError> {
        self.retain(me, |other| other != key)
    }

    /// Removes the keys for which `stays` is false, and returns whether there were any.
    pub fn retain(&mut self, me: Member, stays: impl Fn(&K) -> bool) -> Result<bool, ChangeError> {
        self.0.remove(me, |(key, _)| !stays(key))
    }

    /// Each key once, in an order that is the same for equal states. Each step is a pass over the
    /// entries before it.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        distinct(self.0.values().map(|(key, _)| key))
    }

    /// The counter; zero if there is none.
    #[must_use]
    pub fn count(&self, key: &K) -> i128 {
        self.shares(key).map(|(_, share)| i128::from(share)).sum()
    }

    /// The different values of the multi-value register. More than one is a conflict.
    pub fn values<'a>(&'a self, key: &'a K) -> impl Iterator<Item = &'a T> {
        distinct(self.fields(key).filter_map(|(_, field)| match field {
            Field::Value(value) => Some(value),
            Field::Share(_) | Field::Stamped(..) | Field::Enabled | Field::Element(_) => None,
        }))
    }

    /// The value of the last-writer-wins register, and its time.
    #[must_use]
    pub fn latest<'a>(&'a self, key: &'a K) -> Option<(Time, &'a T)> {
        let writes = self.fields(key).filter_map(|(_, field)| match field {
            Field::Stamped(time, value) => Some((*time, value)),
            Field::Share(_) | Field::Value(_) | Field::Enabled | Field::Element(_) => None,
        });
        writes.max_by_key(|(time, _)| *time)
    }

    /// Whether the flag is on.
    #[must_use]
    pub fn is_enabled(&self, key: &K) -> bool {
        self.fields(key).any(|(_, field)| *field == Field::Enabled)
    }

    /// Whether the element is in the set.
    #[must_use]
    pub fn contains(&self, key: &K, element: &T) -> bool {
        let is_element =
            |field: &Field<T>| matches!(field, Field::Element(held) if held == element);
        self.fields(key).any(|(_, field)| is_element(field))
    }

    /// Each element of the set once.
    pub fn elements<'a>(&'a self, key: &'a K) -> impl Iterator<Item = &'a T> {
        distinct(self.fields(key).filter_map(|(_, field)| match field {
            Field::Element(element) => Some(element),
            Field::Share(_) | Field::Value(_) | Field::Stamped(..) | Field::Enabled => None,
        }))
    }

    /// All entries under `key`.
    fn fields<'a>(&'a self, key: &'a K) -> impl Iterator<Item = (Dot, &'a Field<T>)> + Clone {
        let entries = self.0.iter();
        entries.filter_map(move |(dot, (other, field))| (other == key).then_some((dot, field)))
    }

    /// Each replica's share of the counter under `key`.
    fn shares(&self, key: &K) -> impl Iterator<Item = (Dot, i64)> {
        self.0.iter().filter_map(move |(dot, entry)| match entry {
            (other, Field::Share(share)) if other == key => Some((dot, *share)),
            _ => None,
        })
    }

    /// Adds an entry under `key`, and drops the entries that it supersedes.
    fn put(&mut self, me: Member, key: &K, new: Field<T>) -> Result<(), ChangeError> {
        // A share replaces only the replica's own share. A register's value replaces all values of
        // that register. A flag or an element replaces its equals.
        let replaces = |dot: Dot, (other, old): &(K, Field<T>)| {
            other == key
                && match &new {
                    Field::Share(_) => matches!(old, Field::Share(_)) && dot.slot == me.index(),
                    Field::Value(_) => matches!(old, Field::Value(_)),
                    Field::Stamped(..) => matches!(old, Field::Stamped(..)),
                    Field::Enabled | Field::Element(_) => *old == new,
                }
        };
        self.0
            .change(me, replaces, Some((key.clone(), new.clone())))
    }

    /// Removes the entries under `key` that equal `field`, and returns whether there were any.
    fn remove_field(&mut self, me: Member, key: &K, field: &Field<T>) -> Result<bool, ChangeError> {
        self.0
            .remove(me, |(other, old)| other == key && old == field)
    }
}

forward!(
    [K, T, const N: usize, const Q: usize] Map<K, T, N, Q>, Delta<(K, Field<T>), N, Q>, where K, T
);
