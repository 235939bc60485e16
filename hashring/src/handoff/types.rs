//! The values that shards store and exchange while they move hash slots with a
//! [`Handoff`](super::Handoff).
//!
//! A shard is a replicated group. A [`Move`] takes slots from a *source* shard to a *target* by a
//! two-phase commit. The source freezes the slots and sends their data in chunks. It then commits
//! the move (*gives* the slots) or aborts it (*thaws* them). Each of these *steps* is a log entry.

use core::fmt;
use core::ops::RangeInclusive;

/// A range of slots, both ends included. It is empty if `last` is below `first`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Slots {
    /// The lowest slot.
    pub first: u16,
    /// The highest slot.
    pub last: u16,
}

impl Slots {
    /// A single slot.
    #[must_use]
    pub const fn one(slot: u16) -> Self {
        Self {
            first: slot,
            last: slot,
        }
    }

    /// Whether the slot is in the range.
    #[must_use]
    pub const fn contains(self, slot: u16) -> bool {
        self.first <= slot && slot <= self.last
    }

    /// The slots in ascending order.
    #[must_use]
    pub const fn iter(self) -> RangeInclusive<u16> {
        self.first..=self.last
    }

    /// The number of slots.
    #[must_use]
    pub const fn count(self) -> usize {
        (self.last as usize)
            .saturating_add(1)
            .saturating_sub(self.first as usize)
    }
}

/// The owner of a slot at some generation. A greater claim is a newer one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Claim {
    /// A counter that rises with every change of owner. It is 0 before the first owner.
    pub generation: u32,
    /// The id of the shard that owns the slot.
    pub owner: u16,
}

/// Adjacent slots with the same state at one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Run {
    /// The range of slots.
    pub slots: Slots,
    /// Their latest known owner.
    pub claim: Claim,
    /// Whether this shard has their data. Otherwise the claim is only a hint.
    pub is_held: bool,
}

/// One attempt to move some slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Move {
    /// The shard that holds the slots.
    pub source: u16,
    /// The shard that is to receive the slots.
    pub target: u16,
    /// The move's sequence number, which rises with every attempt of this source.
    pub number: u64,
    /// The slots to move.
    pub slots: Slots,
    /// The generation that the slots have once the move is committed.
    pub generation: u32,
}

impl Move {
    /// The claim that the target has once the move is committed.
    #[must_use]
    pub const fn claim(&self) -> Claim {
        Claim {
            generation: self.generation,
            owner: self.target,
        }
    }
}

/// The phase of a move at its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Phase {
    /// The data is being copied, and must not change.
    Frozen,
    /// Committed: the target has to take the slots.
    Given,
    /// Aborted: the target has to drop its chunks.
    Thawed,
}

/// The progress of a move at its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Transfer {
    /// The move that the chunks belong to.
    pub of: Move,
    /// The number of bytes that have arrived.
    pub received: u64,
    /// The total size of all chunks, in bytes.
    pub total: u64,
}

impl Transfer {
    /// Whether all chunks have arrived.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.received == self.total
    }
}

/// A target's state for one source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Inbound {
    /// The id of the source shard.
    pub source: u16,
    /// The source's moves up to this number have ended.
    pub closed: u64,
    /// The move in progress, whose chunks the target holds.
    pub open: Option<Transfer>,
}

/// Whether a request reads or writes a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Access {
    /// The request only reads.
    Read,
    /// The request may change data.
    Write,
}

/// Where a request is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Route {
    /// This shard serves the request.
    Here,
    /// The owner depends on a move that is not decided yet. Retry.
    Wait,
    /// Redirect the request to the shard with this id, which may redirect it again.
    Elsewhere(u16),
    /// No shard serves the request: the slot has no owner yet, or its data was lost.
    Down,
}

/// Whether an accepted step took effect now, or had been applied before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Applied {
    /// The step took effect. The caller must now make the matching change to its data.
    Now,
    /// The step was a duplicate, and changed nothing.
    Before,
}

/// Why a step was refused. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum StepError {
    /// The slots, the shards or the lengths are invalid.
    Invalid,
    /// Another move is in progress. Finish it first.
    Busy,
    /// This shard does not hold all of the slots.
    NotHeld,
    /// The move has ended, or is not in the phase for this step. Check the state again.
    Stale,
    /// Earlier chunks are missing.
    Incomplete,
    /// There is no room for another source, or a counter would overflow.
    Exhausted,
}

impl fmt::Display for StepError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Invalid => "the slots, shards or lengths are invalid",
            Self::Busy => "another move is under way",
            Self::NotHeld => "this shard does not own all of the slots",
            Self::Stale => "the move is over or in another phase",
            Self::Incomplete => "pieces of the move are missing",
            Self::Exhausted => "too many shards or moves",
        })
    }
}

impl core::error::Error for StepError {}
