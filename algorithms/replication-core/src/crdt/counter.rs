//! Counters: each replica keeps its own total, and the value is the sum `[Shapiro11 §3.1]`.
//!
//! A counter has one *slot* for each of `N` replicas. Only its replica raises a slot's total, so a
//! join can take the maximum of each slot.

use super::{ChangeError, Crdt, DetectLoss, Gap};
use crate::Member;

/// A number that only grows (G-counter). It takes `8 * N` bytes.
///
/// ```
/// use replication_core::{Member, crdt::{Crdt, GrowCounter}};
///
/// let (mut here, mut there) = (GrowCounter::<2>::new(), GrowCounter::<2>::new());
/// here.increment(Member::FIRST, 3)?;
/// there.increment(Member::new(1).unwrap(), 4)?;
/// here.join(&there);
/// assert_eq!(here.value(), 7);
/// # Ok::<(), replication_core::crdt::ChangeError>(())
/// ```
#[doc(alias = "GCounter")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct GrowCounter<const N: usize> {
    #[cfg_attr(feature = "serde", serde(with = "super::slots"))]
    totals: [u64; N],
}

impl<const N: usize> GrowCounter<N> {
    /// A counter with the value zero.
    #[must_use]
    pub const fn new() -> Self {
        Self { totals: [0; N] }
    }

    /// Adds `amount` on replica `me`.
    ///
    /// # Errors
    ///
    /// [`ChangeError::NoPlace`], or [`ChangeError::Overflow`] if the total of `me` would exceed
    /// `u64::MAX`. Nothing changed.
    pub fn increment(&mut self, me: Member, amount: u64) -> Result<(), ChangeError> {
        let total = self.totals.get_mut(me.index());
        let total = total.ok_or(ChangeError::NoPlace)?;
        *total = total.checked_add(amount).ok_or(ChangeError::Overflow)?;
        Ok(())
    }

    /// The sum over all replicas. It has 128 bits so that no join can overflow it.
    #[must_use]
    pub fn value(&self) -> u128 {
        self.totals.iter().map(|total| u128::from(*total)).sum()
    }

    /// The total of one slot; zero if there is no such slot.
    pub(super) fn total(&self, slot: usize) -> u64 {
        self.totals.get(slot).copied().unwrap_or(0)
    }
}

impl<const N: usize> Default for GrowCounter<N> {
    fn default() -> Self {
        Self::new()
    }
}

impl<const N: usize> Crdt for GrowCounter<N> {
    /// The totals that have grown; the others are zero.
    type Delta = Self;

    fn join(&mut self, other: &Self) -> bool {
        raise(&mut self.totals, &other.totals)
    }

    fn since(&self, before: &Self) -> Self {
        let mut delta = Self::new();
        keep_grown(&mut delta.totals, &self.totals, &before.totals);
        delta
    }

    fn apply(&mut self, delta: &Self) -> Result<bool, Gap> {
        Ok(self.join(delta))
    }
}

impl<const N: usize> DetectLoss for GrowCounter<N> {
    fn has_lost_changes(&self, me: Member, peer: &Self) -> bool {
        peer.total(me.index()) > self.total(me.index())
    }
}

/// Raises each total to its counterpart in `others`, and returns whether any has grown.
fn raise(totals: &mut [u64], others: &[u64]) -> bool {
    let mut has_changed = false;
    for (total, other) in totals.iter_mut().zip(others) {
        has_changed |= *other > *total;
        *total = (*total).max(*other);
    }
    has_changed
}

/// Copies into `delta` the totals that are greater than in `before`.
fn keep_grown(delta: &mut [u64], totals: &[u64], before: &[u64]) {
    for (kept, (total, before)) in delta.iter_mut().zip(totals.iter().zip(before)) {
        if total > before {
            *kept = *total;
        }
    }
}

/// A number that goes up and down (PN-counter): the difference of two [`GrowCounter`]s. It takes
/// `16 * N` bytes.
///
/// It can fall below zero through concurrent decrements, even if no single replica takes it there.
/// [`Escrow`](super::Escrow) cannot.
#[doc(alias = "PNCounter")]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Counter<const N: usize> {
    up: GrowCounter<N>,
    down: GrowCounter<N>,
}

impl<const N: usize> Counter<N> {
    /// A counter with the value zero.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            up: GrowCounter::new(),
            down: GrowCounter::new(),
        }
    }

    /// Adds `amount`, which may be negative, on replica `me`.
    ///
    /// # Errors
    ///
    /// [`ChangeError::NoPlace`], or [`ChangeError::Overflow`] if the increments of `me`, or its
    /// decrements, would exceed `u64::MAX` together. Nothing changed.
    pub fn add(&mut self, me: Member, amount: i64) -> Result<(), ChangeError> {
        let side = if amount < 0 {
            &mut self.down
        } else {
            &mut self.up
        };
        side.increment(me, amount.unsigned_abs())
    }

    /// All increments minus all decrements.
    #[must_use]
    pub fn value(&self) -> i128 {
        // Both sums are far below 2¹²⁷, so the wrapped difference is exact as a signed number.
        let difference = self.up.value().wrapping_sub(self.down.value());
        difference.cast_signed()
    }
}

impl<const N: usize> Crdt for Counter<N> {
    /// The totals that have grown; the others are zero.
    type Delta = Self;

    fn join(&mut self, other: &Self) -> bool {
        // `|` does not short-circuit, so both halves are joined.
        self.up.join(&other.up) | self.down.join(&other.down)
    }

    fn since(&self, before: &Self) -> Self {
        Self {
            up: self.up.since(&before.up),
            down: self.down.since(&before.down),
        }
    }

    fn apply(&mut self, delta: &Self) -> Result<bool, Gap> {
        Ok(self.join(delta))
    }
}

impl<const N: usize> DetectLoss for Counter<N> {
    fn has_lost_changes(&self, me: Member, peer: &Self) -> bool {
        self.up.has_lost_changes(me, &peer.up) || self.down.has_lost_changes(me, &peer.down)
    }
}
