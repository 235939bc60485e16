//! The parts of a node's state: its phase, pending replies, gap and lease.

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
        /// The end of the log when this member became leader.
        tail: Slot,
        /// The log ends with a stop command, which ends the epoch, so nothing more may be proposed.
        is_sealed: bool,
        /// The stop is not proposed yet: it waits until everything before it is chosen.
        is_stopping: bool,
    },
}

/// Replies that are still to be sent.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct PendingReplies {
    /// A promise with votes (phase 1b), for the owner of the promised ballot.
    pub(super) votes: bool,
    /// An acknowledgement (phase 2b), for the same member.
    pub(super) accepted: bool,
    /// The leader's latest heartbeat round, to be echoed.
    pub(super) round: u32,
    /// Nacks, for the senders of lower ballots.
    pub(super) refusals: MemberSet,
}

/// Why a campaign was abandoned: another member has compacted slots that the candidate lacks, or
/// has votes beyond the candidate's window.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Gap {
    /// The member that is ahead.
    pub(super) member: Member,
    /// That member has compacted all slots before this one, so they are chosen.
    pub(super) chosen: Slot,
    /// The window has to reach this many slots beyond `chosen`.
    pub(super) len: u32,
    /// Election rounds until the gap expires, unless it is reported again.
    pub(super) rounds: NonZeroU8,
}

/// The initial value of [`Gap::rounds`].
pub(super) const GAP_ROUNDS: NonZeroU8 = NonZeroU8::MIN.saturating_add(8);

/// The lease that a follower has granted, or that a leader holds.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Lease {
    /// The length in microseconds, or 0 if leases are disabled.
    pub(super) length: u32,
    /// The bound on each clock's drift, in parts per million.
    pub(super) drift: u32,
    /// On a leader: no other member can lead before this time. On any other member: it promises no
    /// higher ballot before this time.
    pub(super) until: Instant,
    /// The heartbeat round that renews the lease. `is_open` is set while it awaits a quorum.
    pub(super) round: u32,
    pub(super) is_open: bool,
    /// The leader of the promised ballot has resigned, so its delayed frames must not renew the
    /// lease.
    pub(super) is_released: bool,
}

/// Unanswered quorum read queries: the latest round of each sender.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct PendingQueries<const N: usize> {
    by: MemberSet,
    rounds: [u32; N],
}

impl<const N: usize> PendingQueries<N> {
    pub(super) const EMPTY: Self = Self {
        by: MemberSet::EMPTY,
        rounds: [0; N],
    };

    pub(super) fn add(&mut self, by: Member, round: u32) {
        if let Some(latest) = self.rounds.get_mut(by.index()) {
            *latest = round;
            self.by.insert(by);
        }
    }

    /// Removes the next query, and returns its sender and round.
    #[inline]
    pub(super) fn pop(&mut self) -> Option<(Member, u32)> {
        let by = self.by.iter().next()?;
        self.by.remove(by);
        let round = self.rounds.get(by.index()).copied()?;
        Some((by, round))
    }
}
