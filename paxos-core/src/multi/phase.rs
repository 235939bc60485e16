//! What a member is in the middle of.

use core::num::NonZeroU8;

use clocks::Instant;
use quorum::{Member, MemberSet};

use super::Slot;
use crate::Ballot;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Phase {
    Following,
    Preparing {
        ballot: Ballot,
        promised: MemberSet,
    },
    Leading {
        ballot: Ballot,
        /// Everything before this slot was there when it began.
        tail: Slot,
        /// Nothing may be proposed after a stop.
        is_sealed: bool,
        /// The stop is not proposed yet: it waits until everything before it is chosen.
        is_stopping: bool,
    },
}

/// What is owed to others.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Owed {
    /// To the owner of the promised ballot: votes.
    pub(super) votes: bool,
    /// To the same: what is held.
    pub(super) accepted: bool,
    /// The latest round of the leader.
    pub(super) round: u32,
    /// To whoever came too late.
    pub(super) refusals: MemberSet,
}

/// A member that wants to lead is behind another one: what it lacks may be decided, and nobody can tell it in votes any more.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Gap {
    /// Who is ahead.
    pub(super) member: Member,
    /// Everything before this slot is chosen, and forgotten there.
    pub(super) chosen: Slot,
    /// The window has to reach this many slots beyond `chosen`.
    pub(super) len: u32,
    /// So many rounds of the election this is believed without being told again.
    pub(super) rounds: NonZeroU8,
}

/// As [`Gap::rounds`], in the beginning.
pub(super) const GAP_ROUNDS: NonZeroU8 = NonZeroU8::MIN.saturating_add(8);

/// A member's word to its leader, or a leader's time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Lease {
    /// In microseconds; 0 where nobody lends anything.
    pub(super) length: u32,
    /// By how much each clock may be wrong about the length of a time, in millionths.
    pub(super) drift: u32,
    /// Leading: nobody else can lead before. Otherwise: this member takes part in nobody's first phase before.
    pub(super) until: Instant,
    /// The leader extends it with each heartbeat, by this round of contacts.
    pub(super) round: u32,
    pub(super) is_open: bool,
    /// The leader of this ballot has given up: what it said before may still arrive.
    pub(super) is_returned: bool,
}

/// Whose questions a member has not answered yet.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Asked<const N: usize> {
    by: MemberSet,
    rounds: [u32; N],
}

impl<const N: usize> Asked<N> {
    pub(super) const NOBODY: Self = Self {
        by: MemberSet::EMPTY,
        rounds: [0; N],
    };

    pub(super) fn add(&mut self, by: Member, round: u32) {
        if let Some(latest) = self.rounds.get_mut(by.index()) {
            *latest = round;
            self.by.insert(by);
        }
    }

    /// The next one to answer, and which question.
    #[inline]
    pub(super) fn pop(&mut self) -> Option<(Member, u32)> {
        let by = self.by.iter().next()?;
        self.by.remove(by);
        let round = self.rounds.get(by.index()).copied()?;
        Some((by, round))
    }
}
