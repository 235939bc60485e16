//! What the application supplies: commands, and the parts of the state that they use.

use clocks::Canonical;

/// A command of the replicated state machine.
///
/// The state consists of independent *parts*. Two commands *conflict* if one writes a part that
/// the other reads or writes. All members execute conflicting commands in the same order.
///
/// Both methods must be deterministic: they may depend only on their arguments.
pub trait Command: Canonical + Clone {
    /// One part of the state. Every part starts as the default.
    type Part: Canonical + Clone + Default;
    /// What executing the command returns to its proposer.
    type Output;

    /// The parts that [`apply`](Self::apply) reads and writes.
    fn access(&self) -> Access;

    /// Executes the command. After a restart it may run again on the earlier state, so it must
    /// have no other effects.
    fn apply(&self, parts: &mut Parts<'_, Self::Part>) -> Self::Output;
}

/// The parts that a command reads and writes, such as `Access::NONE.read(0).write(3)`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Access {
    /// A bit for each part that is read or written.
    uses: u64,
    /// A bit for each part that is written. This is a subset of `uses`.
    writes: u64,
}

impl Access {
    /// No part. Such a command conflicts with no other.
    pub const NONE: Self = Self { uses: 0, writes: 0 };

    /// The most parts that a state can have.
    pub const PARTS_MAX: usize = 63;

    /// Also reads the part with this index.
    #[inline]
    #[must_use]
    pub const fn read(mut self, part: usize) -> Self {
        self.uses |= bit(part);
        self
    }

    /// Also reads and writes the part with this index.
    #[inline]
    #[must_use]
    pub const fn write(mut self, part: usize) -> Self {
        self.writes |= bit(part);
        self.read(part)
    }

    /// Whether one of the two writes a part that the other uses.
    #[inline]
    #[must_use]
    pub const fn conflicts_with(self, other: Self) -> bool {
        self.writes & other.uses | self.uses & other.writes != 0
    }

    /// Whether all parts used exist in a state with this number of parts.
    #[inline]
    pub(super) const fn fits_in(self, parts: usize) -> bool {
        self.uses < bit(parts)
    }

    /// Each part that is used, and whether it is written.
    #[inline]
    pub(super) fn parts(self) -> impl Iterator<Item = (usize, bool)> {
        set_bits(self.uses).map(move |part| (part, self.writes & bit(part) != 0))
    }
}

/// The mask bit of a part. All indexes that are out of range share the last bit, which belongs to
/// no part.
#[inline]
const fn bit(part: usize) -> u64 {
    match part {
        0..Access::PARTS_MAX => 1 << part,
        _ => 1 << Access::PARTS_MAX,
    }
}

/// The positions of the set bits, lowest first.
#[inline]
pub(super) fn set_bits(mut bits: u64) -> impl Iterator<Item = usize> {
    core::iter::from_fn(move || {
        let position = bits.trailing_zeros() as usize;
        // Clears the lowest set bit, or ends the iteration if none is left.
        bits &= bits.checked_sub(1)?;
        Some(position)
    })
}

/// The state as one command sees it. Parts that its [`Access`] does not name are hidden, so a
/// wrong declaration cannot make members diverge.
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Parts<'a, P> {
    pub(super) parts: &'a mut [P],
    pub(super) access: Access,
}

impl<P> Parts<'_, P> {
    /// The part with this index, if the command declared that it reads or writes it.
    #[inline]
    #[must_use]
    pub fn get(&self, part: usize) -> Option<&P> {
        let is_declared = self.access.uses & bit(part) != 0;
        self.parts.get(part).filter(|_| is_declared)
    }

    /// The part with this index, if the command declared that it writes it.
    #[inline]
    pub fn get_mut(&mut self, part: usize) -> Option<&mut P> {
        let is_declared = self.access.writes & bit(part) != 0;
        self.parts.get_mut(part).filter(|_| is_declared)
    }
}
