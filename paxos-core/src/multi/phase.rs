//! The parts of a Multi-Paxos node's state: its phase, pending replies, lag behind others, and
//! lease.
//!
//! The *window* holds the uncompacted log slots. A *stop* is the log entry that ends an *epoch*, a
//! period of fixed membership.

use core::num::NonZeroU8;

use clocks::Instant;
use quorum::{Member, MemberSet};

use super::Slot;
use crate::Ballot;

/// Whether the node is a follower, a candidate in phase 1, or the leader.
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
        inherited_end: Slot,
        /// A stop is in the log or about to be proposed, so nothing more may be proposed.
        has_stop: bool,
        /// The stop is held back until everything before it is chosen.
        is_stop_parked: bool,
    },
}

/// Replies that are still to be sent.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct PendingReplies {
    /// A promise with votes (phase 1b), for the owner of the promised ballot.
    pub(super) promise: bool,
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
    /// The number of slots from `chosen` on that the candidate's window must hold to fit that
    /// member's votes.
    pub(super) len: u32,
    /// Election rounds until the gap expires, unless it is reported again.
    pub(super) rounds_left: NonZeroU8,
}

/// The initial value of [`Gap::rounds_left`]: 9.
pub(super) const GAP_ROUNDS: NonZeroU8 = NonZeroU8::MIN.saturating_add(8);

/// The lease that a follower has granted, or that a leader holds.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Lease {
    /// The length in microseconds, or 0 if leases are disabled.
    pub(super) length: u32,
    /// The bound on each clock's drift, in parts per million.
    pub(super) drift: u32,
    /// On a leader: no other member can lead before this time. On any other member: that member
    /// promises no higher ballot before this time.
    pub(super) until: Instant,
    /// The heartbeat round that renews the lease.
    pub(super) round: u32,
    /// That round is still waiting for a quorum of replies.
    pub(super) is_renewing: bool,
    /// The leader of the promised ballot has resigned, so its delayed frames must not renew the
    /// lease.
    pub(super) is_released: bool,
}

/// Unanswered queries of members that read from a quorum instead of the leader.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct PendingQueries<const N: usize> {
    senders: MemberSet,
    /// The number of each sender's latest query, which the reply echoes.
    rounds: [u32; N],
}

impl<const N: usize> PendingQueries<N> {
    pub(super) const EMPTY: Self = Self {
        senders: MemberSet::EMPTY,
        rounds: [0; N],
    };

    pub(super) fn add(&mut self, sender: Member, round: u32) {
        if let Some(latest) = self.rounds.get_mut(sender.index()) {
            *latest = round;
            self.senders.insert(sender);
        }
    }

    /// Removes the next query, and returns its sender and round.
    #[inline]
    pub(super) fn pop(&mut self) -> Option<(Member, u32)> {
        let sender = self.senders.iter().next()?;
        self.senders.remove(sender);
        let round = self.rounds.get(sender.index()).copied()?;
        Some((sender, round))
    }
}
