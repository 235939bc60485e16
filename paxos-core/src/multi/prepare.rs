//! Becoming the leader: the first phase, once for all slots.
//!
//! Votes are asked for from the first slot on that the candidate does not know to be chosen, and come in as many frames as they
//! need: each says from where to where it tells, and the candidate asks for the rest.
//!
//! What others have accepted later than this member takes the place of its own vote at once. That claims that it has accepted
//! something which it only heard of, and is safe: a vote is told to say that nothing later was accepted, which stays true, and
//! its value is what the ballot of the vote proposed. It saves a second window.
//! Sent as *accepted* is only what the member itself accepted.

use clocks::{Canonical, Instant};
use quorum::{Member, MemberSet, System};

use super::frame::{FrameError, is_whole, take_vote};
use super::node::Multi;
use super::peer::Peer;
use super::phase::{GAP_ROUNDS, Gap, Phase};
use super::{Entry, Slot};
use crate::Ballot;

impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>
    Multi<V, P, A, N, W>
{
    /// Tries to become the leader, whoever leads: for an operator. The election does it where it is needed. Says whether it may: it
    /// is a member, a ballot is left for it, its storage is not [stalled](Self::is_stalled), and it has not
    /// [lent](Self::with_lease) the leader time that goes on.
    pub fn campaign(&mut self, now: Instant) -> bool {
        let is_member = self.config.everybody().contains(self.config.me);
        if !is_member || self.is_bound(now) || self.is_stalled() {
            return false;
        }
        self.read_clock(now);
        let has_ballot = self.elector.campaign(&self.config);
        self.obey(now);
        has_ballot
    }

    /// Does what the election says: this member leads with the ballot that it was elected with, or does not.
    pub(super) fn obey(&mut self, now: Instant) {
        let elected = self.elector.leader();
        let is_mine = elected.is_some_and(|elected| elected.member() == self.config.me);
        let is_able = !self.is_behind() && !self.is_bound(now) && !self.is_stalled();
        match (self.phase, elected) {
            (Phase::Preparing { ballot, .. } | Phase::Leading { ballot, .. }, Some(elected))
                if ballot == elected => {}
            (_, Some(elected)) if is_mine && is_able => {
                // A ballot is good for one attempt. If somebody else has come after it, the election says whether that one leads.
                if self.log.promised() < Some(elected) {
                    self.prepare(now, elected);
                } else if self.log.promised() == Some(elected)
                    && self.elector.campaign(&self.config)
                    && let Some(elected) = self.elector.leader()
                {
                    self.prepare(now, elected);
                }
            }
            (Phase::Preparing { .. } | Phase::Leading { .. }, Some(_)) => self.become_following(),
            (Phase::Following | Phase::Preparing { .. } | Phase::Leading { .. }, _) => {}
        }
    }

    fn prepare(&mut self, now: Instant, ballot: Ballot) {
        self.log.promise(ballot);
        self.become_following();
        self.phase = Phase::Preparing {
            ballot,
            promised: MemberSet::EMPTY,
        };
        self.peers = [Peer {
            next: self.log.chosen(),
            is_due: true,
            ..Peer::default()
        }; N];
        self.unserved = self.others;
        self.beat = now.saturating_add(self.config.patience);
    }

    /// Nobody hears of a ballot before it is stored here: so it is never used twice.
    pub(super) fn hear_own_promise(&mut self, now: Instant) {
        let stored = self.log.held().map(|ballot| *ballot.get());
        if let Phase::Preparing { ballot, promised } = &mut self.phase
            && stored == Some(*ballot)
        {
            promised.insert(self.config.me);
            self.maybe_lead(now);
        }
    }

    /// `from` tells what it has accepted from `first` on.
    pub(super) fn on_promise(
        &mut self,
        now: Instant,
        from: Member,
        ballot: Ballot,
        (first, base, end): (Slot, Slot, Slot),
        mut votes: &[u8],
    ) -> Result<(), FrameError> {
        is_whole(votes, take_vote::<V>)?;
        let chosen = self.log.chosen();
        let limit = self.log.limit();
        let awaited = self.peer(from).map(|peer| peer.next);
        match self.phase {
            Phase::Preparing { ballot: own, .. } if own == ballot && awaited == Some(first) => {}
            Phase::Preparing { .. } | Phase::Following | Phase::Leading { .. } => return Ok(()),
        }
        // What is before its window is chosen, and only a copy of a state tells what it led to.
        if base > chosen || end > limit {
            self.become_following();
            self.gap = Some(Gap {
                member: from,
                chosen: base,
                len: u32::try_from(end.since(base)).unwrap_or(u32::MAX),
                rounds: GAP_ROUNDS,
            });
            return Ok(());
        }
        let mut slot = first;
        while let Ok((vote, rest)) = take_vote::<V>(votes) {
            if let Some((ballot, entry)) = vote {
                self.hear_vote(slot, ballot, entry);
            }
            (slot, votes) = (slot.plus(1), rest);
        }
        if let Some(peer) = self.peer(from) {
            peer.next = slot;
        }
        if slot < end {
            self.unserved.insert(from);
        }
        if slot >= end
            && let Phase::Preparing { promised, .. } = &mut self.phase
        {
            promised.insert(from);
            self.maybe_lead(now);
        }
        Ok(())
    }

    /// The latest vote counts, whoever tells of it.
    fn hear_vote(&mut self, slot: Slot, ballot: Ballot, entry: Entry<V>) {
        let known = self.log.vote(slot).map(|(ballot, _)| ballot);
        if known < Some(ballot) && Some(ballot) < self.log.promised() {
            self.log.accept(slot, ballot, entry);
        }
    }

    /// Whether the end of the epoch is decided, and the application has not been told yet.
    fn is_ending(&self) -> bool {
        let (first, last) = (self.applied.number(), self.log.chosen().number());
        let mut told = (first..last).filter_map(|slot| self.log.vote(Slot::new(slot)));
        told.any(|(_, entry)| matches!(entry, Entry::Stop(_)))
    }

    /// Leads if a quorum has promised: proposes again what may have been chosen, and nothing where nobody has accepted anything.
    fn maybe_lead(&mut self, now: Instant) {
        let Phase::Preparing { ballot, promised } = self.phase else {
            return;
        };
        if !self.config.rule.read().is_quorum(promised) || !promised.contains(self.config.me) {
            return;
        }
        let (mut slot, mut is_sealed) = (self.log.chosen(), self.is_over || self.is_ending());
        while slot < self.log.end() {
            let entry = self
                .log
                .vote(slot)
                .map_or(Entry::Noop, |(_, entry)| entry.clone());
            is_sealed |= matches!(entry, Entry::Stop(_));
            self.log.accept(slot, ballot, entry);
            slot = slot.plus(1);
        }
        self.is_round_open = false;
        self.phase = Phase::Leading {
            ballot,
            tail: slot,
            is_sealed,
            is_stopping: false,
        };
        self.peers = [Peer {
            next: self.log.chosen(),
            round: self.round,
            is_due: true,
            ..Peer::default()
        }; N];
        self.unserved = self.others;
        self.beat = now.saturating_add(self.config.patience);
        self.extend_lease();
    }
}
