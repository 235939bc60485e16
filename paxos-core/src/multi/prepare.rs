//! Becoming leader: phase 1, run once for all slots.
//!
//! A candidate asks for votes from the first slot that it does not know to be chosen. They may take
//! several frames. Each frame says which slots it covers, and the candidate asks for the rest.
//!
//! A reported vote with a higher ballot immediately replaces the candidate's own, so no second
//! buffer is needed to collect votes. If the campaign fails, the member may later report that vote
//! in a promise, although it never accepted it. That is safe, because a proposer relies on only two
//! things: that the member has accepted nothing higher, and that the value is the one proposed in
//! the vote's ballot. Both still hold. Phase 2b acknowledges only what the member accepted itself.
//!
//! An *epoch* is a period of fixed membership, which a *stop* entry ends. The *window* holds the
//! uncompacted log slots. `config.patience` is the timeout, and `rule.read()` gives the phase 1
//! quorums.

use clocks::{Canonical, Instant};
use quorum::{Member, MemberSet, System};

use super::frame::{FrameError, check_entries, take_vote};
use super::node::Multi;
use super::peer::Peer;
use super::phase::{GAP_ROUNDS, Gap, Phase};
use super::{Entry, Slot, WindowMemory};
use crate::Ballot;

/// # Elections
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// Starts a campaign now, even if there is a working leader. This is for operators; the
    /// election campaigns by itself when needed.
    ///
    /// Returns `false` if this node is not a member, has no ballot left, has
    /// [stalled](Self::is_stalled) storage, or has granted a [lease](Self::with_lease) that is
    /// still running.
    pub fn campaign(&mut self, now: Instant) -> bool {
        let is_member = self.config.all_members().contains(self.config.me);
        if !is_member || self.is_lease_granted(now) || self.is_stalled() {
            return false;
        }
        self.read_clock(now);
        let has_ballot = self.elector.campaign(&self.config);
        self.follow_election(now);
        has_ballot
    }

    /// Acts on the election's result: starts phase 1 if this member was elected, and steps down if
    /// another was.
    pub(super) fn follow_election(&mut self, now: Instant) {
        let elected = self.elector.leader();
        let is_elected = elected.is_some_and(|elected| elected.member() == self.config.me);
        let can_lead = !self.is_behind() && !self.is_lease_granted(now) && !self.is_stalled();
        match (self.phase, elected) {
            (Phase::Preparing { ballot, .. } | Phase::Leading { ballot, .. }, Some(elected))
                if ballot == elected => {}
            (_, Some(elected)) if is_elected && can_lead => {
                // A ballot may be used for only one phase 1. If the elected ballot is already
                // promised here, it has been used, so take a new one. If a higher ballot is
                // promised, do nothing: the election decides whether its owner leads.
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

    /// Starts phase 1 in `ballot`.
    fn prepare(&mut self, now: Instant, ballot: Ballot) {
        self.log.promise(ballot);
        self.become_following();
        self.phase = Phase::Preparing {
            ballot,
            promised: MemberSet::EMPTY,
        };
        self.peers = [Peer {
            next: self.log.chosen(),
            asks_for_reply: true,
            ..Peer::default()
        }; N];
        self.request_due = self.others;
        self.next_heartbeat = now.saturating_add(self.config.patience);
    }

    /// Counts the candidate's own promise once it is durable. The ballot is not sent before that,
    /// so a restart cannot reuse it.
    pub(super) fn on_own_promise_stored(&mut self, now: Instant) {
        let stored = self.log.durable_promise().map(|ballot| *ballot.get());
        if let Phase::Preparing { ballot, promised } = &mut self.phase
            && stored == Some(*ballot)
        {
            promised.insert(self.config.me);
            self.maybe_lead(now);
        }
    }

    /// Handles a promise with the votes of `from`, starting at slot `first`. The sender's window
    /// holds the slots `base..end`.
    pub(super) fn on_promise(
        &mut self,
        now: Instant,
        from: Member,
        ballot: Ballot,
        (first, base, end): (Slot, Slot, Slot),
        mut votes: &[u8],
    ) -> Result<(), FrameError> {
        check_entries(votes, take_vote::<V>)?;
        let chosen = self.log.chosen();
        let limit = self.log.window_end();
        let awaited = self.peer(from).map(|peer| peer.next);
        match self.phase {
            Phase::Preparing { ballot: own, .. } if own == ballot && awaited == Some(first) => {}
            Phase::Preparing { .. } | Phase::Following | Phase::Leading { .. } => return Ok(()),
        }
        // Abandon the campaign if the sender has compacted slots that are missing here, which only
        // a snapshot can supply, or if its votes do not fit this window.
        if base > chosen || end > limit {
            self.become_following();
            self.gap = Some(Gap {
                member: from,
                chosen: base,
                len: u32::try_from(end.since(base)).unwrap_or(u32::MAX),
                rounds_left: GAP_ROUNDS,
            });
            return Ok(());
        }
        let mut slot = first;
        while let Ok((vote, rest)) = take_vote::<V>(votes) {
            if let Some((ballot, entry)) = vote {
                self.adopt_vote(slot, ballot, entry);
            }
            (slot, votes) = (slot.plus(1), rest);
        }
        if let Some(peer) = self.peer(from) {
            peer.next = slot;
        }
        if slot < end {
            self.request_due.insert(from);
        }
        if slot >= end
            && let Phase::Preparing { promised, .. } = &mut self.phase
        {
            promised.insert(from);
            self.maybe_lead(now);
        }
        Ok(())
    }

    /// The slot from which a candidate has asked for votes. A follower keeps it in its own entry of
    /// `peers`, which is otherwise unused.
    pub(super) fn first_requested_slot(&self) -> Slot {
        let own = self.peers.get(self.config.me.index());
        own.map_or(Slot::ZERO, |own| own.next)
    }

    pub(super) fn set_first_requested_slot(&mut self, first: Slot) {
        if let Some(own) = self.peer(self.config.me) {
            own.next = first;
        }
    }

    /// Adopts a reported vote if its ballot is higher than that of the local vote.
    fn adopt_vote(&mut self, slot: Slot, ballot: Ballot, entry: Entry<V>) {
        let local = self.log.vote(slot).map(|(ballot, _)| ballot);
        if local < Some(ballot) && Some(ballot) < self.log.promised() {
            self.log.accept(slot, ballot, entry);
        }
    }

    /// Whether a stop is chosen but not yet applied.
    fn has_unapplied_stop(&self) -> bool {
        let (first, last) = (self.applied.number(), self.log.chosen().number());
        let mut unapplied = (first..last).filter_map(|slot| self.log.vote(Slot::new(slot)));
        unapplied.any(|(_, entry)| matches!(entry, Entry::Stop(_)))
    }

    /// Becomes leader if a quorum has promised. Proposes again every value that may have been
    /// chosen, and no-ops in the empty slots.
    fn maybe_lead(&mut self, now: Instant) {
        let Phase::Preparing { ballot, promised } = self.phase else {
            return;
        };
        if !self.config.rule.read().is_quorum(promised) || !promised.contains(self.config.me) {
            return;
        }
        let (mut slot, mut has_stop) = (
            self.log.chosen(),
            self.is_stopped || self.has_unapplied_stop(),
        );
        while slot < self.log.end() {
            let entry = self
                .log
                .vote(slot)
                .map_or(Entry::Noop, |(_, entry)| entry.clone());
            has_stop |= matches!(entry, Entry::Stop(_));
            self.log.accept(slot, ballot, entry);
            slot = slot.plus(1);
        }
        self.is_round_unsent = false;
        self.phase = Phase::Leading {
            ballot,
            inherited_end: slot,
            has_stop,
            is_stop_parked: false,
        };
        self.peers = [Peer {
            acked_end: self.log.chosen(),
            next: self.log.chosen(),
            round: self.round,
            asks_for_reply: true,
            ..Peer::default()
        }; N];
        self.request_due = self.others;
        self.next_heartbeat = now.saturating_add(self.config.patience);
        self.start_lease_renewal();
    }
}
