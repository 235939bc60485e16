//! Reading without a slot.
//!
//! A leader that was replaced without knowing it has an old state. So before it answers a read it makes sure that nobody had
//! taken over when the read came: enough members answer, in a round of contacts that began afterwards, that they still take part
//! in its ballot. Enough are those whose accepting would decide something, since every later leader needs the promise of one of
//! them.
//!
//! Nothing is kept for a read: the ticket says what has to come true, and the caller asks whether it has.

use clocks::Canonical;
use quorum::{Member, MemberSet, System};

use super::Slot;
use super::node::Multi;
use super::phase::Phase;
use crate::Ballot;

/// What has to come true before a read may be answered.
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
    /// Not yet.
    Pending,
    /// From the state as it is now: it contains every write that was acknowledged before the read came.
    Ready,
    /// Never: this member does not lead any more. Ask the leader.
    Lost,
}

impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>
    Multi<V, P, A, N, W>
{
    /// Begins a read. Any number of them can wait, and those that come at the same time share a round.
    ///
    /// # Errors
    ///
    /// The leader, as far as it is known, if it is not this member. `None` also if this epoch ends: the members of the next one may
    /// have gone on, so ask them.
    pub fn read(&mut self) -> Result<ReadTicket, Option<Member>> {
        let (ballot, tail) = match self.phase {
            Phase::Leading {
                is_sealed: true, ..
            } => return Err(None),
            Phase::Leading { ballot, tail, .. } => (ballot, tail),
            Phase::Preparing { .. } | Phase::Following => return Err(self.leader()),
        };
        self.open_round();
        Ok(ReadTicket {
            ballot,
            round: self.round,
            // What earlier leaders have acknowledged is among what this one found.
            slot: tail.max(self.log.chosen()),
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
        if self.is_loyal(ticket.round) && self.applied >= ticket.slot {
            ReadState::Ready
        } else {
            ReadState::Pending
        }
    }
    /// A round of contacts that nobody has heard of yet.
    pub(super) fn open_round(&mut self) {
        if !self.is_round_open {
            self.round = self.round.wrapping_add(1);
            self.is_round_open = true;
            for peer in &mut self.peers {
                peer.is_due = true;
            }
            self.unserved = self.others;
        }
    }

    /// Whether enough members to decide have taken part in this ballot since that round of contacts began.
    #[inline]
    pub(super) fn is_loyal(&self, round: u32) -> bool {
        let behind = self.round.wrapping_sub(round);
        let has_answered = |member: &Member| {
            let peer = self.peers.get(member.index());
            peer.is_some_and(|peer| self.round.wrapping_sub(peer.round) <= behind)
        };
        let answered: MemberSet = self.others.iter().filter(has_answered).collect();
        let loyal = answered.union(MemberSet::single(self.config.me));
        self.config.rule.write().is_quorum(loyal)
    }
}
