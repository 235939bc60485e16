//! Register CRDTs `[Shapiro11 §3.2]`: [`LastWriter`] picks a winner among concurrent writes, and
//! [`ManyValues`] keeps them all.
//!
//! `ManyValues` wraps the dot store of `dots.rs`, in which each of the `N` replicas writes only to
//! its own *slot*, the one at its [`Member`] index. [The parent module](super) explains slots.

use core::fmt;

use clocks::hybrid::{Stamp, Time};

use super::dots::{Delta, Dots, distinct, forward};
use super::{ChangeError, Crdt, Gap};
use crate::Member;

/// A register in which the write with the latest hybrid stamp wins (LWW). Concurrent writes are
/// lost without notice.
///
/// Writers need no slot, only different identifiers `I`, so there may be any number of them. Before
/// a join, let the [clock](clocks::hybrid::Clock) observe the other register's
/// [`stamp`](Self::stamp), and skip the join if the clock rejects it. A new write then beats every
/// write that its writer has seen, even if its wall clock is behind. Only
/// [`overwrite`](Self::overwrite) can replace a value whose stamp is far in the future. If two
/// writes have the same stamp, the greater value wins. To delete, make `T` an `Option`.
///
/// ```
/// use clocks::hybrid::{Stamp, Time};
/// use replication_core::crdt::{Crdt, LastWriter};
///
/// let (mut here, mut there) = (LastWriter::new(), LastWriter::new());
/// here.write(Stamp { time: Time::from_bits(20), id: 1_u8 }, &"red")?;
/// there.write(Stamp { time: Time::from_bits(10), id: 2 }, &"green")?;
/// there.join(&here);
/// assert_eq!(there.value(), Some(&"red"));
/// # Ok::<(), replication_core::crdt::Stale>(())
/// ```
#[doc(alias("LWWRegister", "LWWReg"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct LastWriter<T, I>(Option<(Stamp<I>, T)>);

impl<T, I> LastWriter<T, I> {
    /// A register that was never written.
    #[must_use]
    pub const fn new() -> Self {
        Self(None)
    }

    /// The value of the latest write.
    #[must_use]
    pub fn value(&self) -> Option<&T> {
        self.0.as_ref().map(|(_, value)| value)
    }

    /// The stamp of the latest write.
    #[must_use]
    pub fn stamp(&self) -> Option<&Stamp<I>> {
        self.0.as_ref().map(|(stamp, _)| stamp)
    }
}

impl<T: Clone, I: Ord> LastWriter<T, I> {
    /// Replaces the value.
    ///
    /// # Errors
    ///
    /// [`Stale`]; nothing changed.
    pub fn write(&mut self, stamp: Stamp<I>, value: &T) -> Result<(), Stale> {
        if self.stamp() >= Some(&stamp) {
            return Err(Stale);
        }
        self.0 = Some((stamp, value.clone()));
        Ok(())
    }

    /// Replaces the value even if the register's stamp is later than `stamp`, for example because
    /// it came from a wrong clock. The write then gets the time just after the register's stamp,
    /// which the caller's clock need not observe. Until real time reaches that stamp, a write beats
    /// the writes that its replica has seen, and concurrent writes are not ordered by their clocks.
    ///
    /// # Errors
    ///
    /// [`Stale`] if the register's stamp has the maximum time; nothing changed.
    pub fn overwrite(&mut self, mut stamp: Stamp<I>, value: &T) -> Result<(), Stale> {
        if let Some(present) = self.stamp().filter(|present| **present >= stamp) {
            stamp.time = Time::from_bits(present.time.bits().checked_add(1).ok_or(Stale)?);
        }
        self.write(stamp, value)
    }
}

impl<T, I> Default for LastWriter<T, I> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: Clone + Ord, I: Clone + Ord> Crdt for LastWriter<T, I> {
    /// The latest write, if it is new.
    type Delta = Self;

    fn join(&mut self, other: &Self) -> bool {
        // Tuples compare by stamp first, so the value only breaks a tie.
        let is_later = other.0 > self.0;
        if is_later {
            self.0.clone_from(&other.0);
        }
        is_later
    }

    fn since(&self, before: &Self) -> Self {
        Self(self.0.as_ref().filter(|_| self.0 > before.0).cloned())
    }

    fn apply(&mut self, delta: &Self) -> Result<bool, Gap> {
        Ok(self.join(delta))
    }
}

/// The write is not later than the current value, so it would be lost at once. Let the clock
/// observe the stamp of the register, then write again. If the clock rejects that stamp, use
/// [`LastWriter::overwrite`]. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Stale;

impl fmt::Display for Stale {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the register has a later write; let the clock observe its stamp first")
    }
}

impl core::error::Error for Stale {}

/// A multi-value register. It keeps all concurrent writes, at most one per replica, until a later
/// write replaces them.
///
/// The replica itself is the writer here. If clients read on one replica and write through another,
/// use `clocks::version::Siblings`, which replaces exactly what the client had read.
///
/// ```
/// use replication_core::{Member, crdt::{Crdt, ManyValues}};
///
/// let (mut here, mut there) = (ManyValues::<_, 2>::new(), ManyValues::new());
/// here.write(Member::FIRST, &"red")?;
/// there.write(Member::new(1).unwrap(), &"green")?;
/// here.join(&there);
/// assert!(here.values().eq(&["red", "green"]));
/// here.write(Member::FIRST, &"yellow")?;
/// assert!(here.values().eq(&["yellow"]));
/// # Ok::<(), replication_core::crdt::ChangeError>(())
/// ```
#[doc(alias("MVRegister", "MVReg"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ManyValues<T, const N: usize>(Dots<T, N, 1>);

impl<T, const N: usize> ManyValues<T, N> {
    /// A register that was never written.
    #[must_use]
    pub const fn new() -> Self {
        Self(Dots::new())
    }
}

impl<T: Clone + Eq, const N: usize> ManyValues<T, N> {
    /// Replaces all values that replica `me` has seen.
    ///
    /// # Errors
    ///
    /// [`ChangeError`], but never `Quota`; nothing changed.
    pub fn write(&mut self, me: Member, value: &T) -> Result<(), ChangeError> {
        self.0.change(me, |_, _| true, Some(value.clone()))
    }

    /// Removes all values that replica `me` has seen, and returns whether there were any.
    ///
    /// # Errors
    ///
    /// As [`write`](Self::write).
    pub fn clear(&mut self, me: Member) -> Result<bool, ChangeError> {
        self.0.remove(me, |_| true)
    }

    /// The distinct current values, ordered by the slot of their writer. More than one value means
    /// that writes were concurrent.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        distinct(self.0.values())
    }
}

// Implements `Default`, `Crdt` and `DetectLoss` by delegating to the dot store.
forward!([T, const N: usize] ManyValues<T, N>, Delta<T, N, 1>, where T);
