//! Linearizable reads at the leader without a log entry, like Raft's `ReadIndex`.
//!
//! A leader that was deposed without knowing it has stale state. So before it answers a read, a
//! quorum must confirm its ballot in a heartbeat round that started after the read arrived. A phase
//! 2 quorum is enough, because any later leader needs a promise from one of its members.
//!
//! The node keeps no state per read. A [`ReadTicket`] holds what the read waits for, and the caller
//! polls with it.

use clocks::Canonical;
use quorum::{Member, MemberSet, System};

use super::node::Multi;
use super::phase::Phase;
use super::{Slot, WindowMemory};
use crate::Ballot;

/// A pending read: the heartbeat round and the slot that it waits for.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "ask `read_state` until it is ready"]
pub struct ReadTicket {
    ballot: Ballot,
    round: u32,
    slot: Slot,
}

/// Whether a read may be answered.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ReadState {
    /// The read must wait.
    Pending,
    /// Answer from the current state, which contains every write acknowledged before the read
    /// arrived.
    Ready,
    /// This member has lost leadership and cannot answer. Retry at the leader.
    Lost,
}

/// # Linearizable reads
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// Starts a linearizable read. Any number can be pending, and reads that arrive together share
    /// a heartbeat round.
    ///
    /// # Errors
    ///
    /// If this member does not lead, the error is the leader, or `None` if that is unknown. It is
    /// also `None` if the membership is about to change. Retry in the next configuration (epoch),
    /// which may already have newer writes.
    #[doc(alias = "ReadIndex")]
    pub fn read(&mut self) -> Result<ReadTicket, Option<Member>> {
        let (ballot, inherited_end) = match self.phase {
            Phase::Leading { has_stop: true, .. } => return Err(None),
            Phase::Leading {
                ballot,
                inherited_end,
                ..
            } => (ballot, inherited_end),
            Phase::Preparing { .. } | Phase::Following => return Err(self.leader()),
        };
        self.start_heartbeat_round();
        Ok(ReadTicket {
            ballot,
            round: self.round,
            // `inherited_end`, the end of the log when this member became leader, covers every
            // write that earlier leaders acknowledged.
            slot: inherited_end.max(self.log.chosen()),
        })
    }

    /// Whether the read may be answered now.
    #[must_use]
    pub fn read_state(&self, ticket: &ReadTicket) -> ReadState {
        match self.phase {
            Phase::Leading { ballot, .. } if ballot == ticket.ballot => {}
            Phase::Leading { .. } | Phase::Preparing { .. } | Phase::Following => {
                return ReadState::Lost;
            }
        }
        if self.is_confirmed(ticket.round) && self.applied >= ticket.slot {
            ReadState::Ready
        } else {
            ReadState::Pending
        }
    }
    /// Starts a new heartbeat round, unless the current one has not been sent yet.
    pub(super) fn start_heartbeat_round(&mut self) {
        if !self.is_round_unsent {
            self.round = self.round.wrapping_add(1);
            self.is_round_unsent = true;
            for peer in &mut self.peers {
                peer.asks_for_reply = true;
            }
            self.request_due = self.others;
        }
    }

    /// Whether a phase 2 quorum (`rule.write()`) has confirmed this ballot in `round` or a later
    /// one.
    #[inline]
    pub(super) fn is_confirmed(&self, round: u32) -> bool {
        // Round numbers wrap, so compare their distances from the current round.
        let distance = self.round.wrapping_sub(round);
        let has_answered = |member: &Member| {
            let peer = self.peers.get(member.index());
            peer.is_some_and(|peer| self.round.wrapping_sub(peer.round) <= distance)
        };
        let answered: MemberSet = self.others.iter().filter(has_answered).collect();
        let confirmed = answered.union(MemberSet::single(self.config.me));
        self.config.rule.write().is_quorum(confirmed)
    }
}
