//! The leader: heartbeats, retransmission, and counting votes to find the chosen slots.
//!
//! An acknowledgement names the first slot that its sender lacks, and which of the next 64 it has.
//! The leader sends the holes between them again at once, like TCP with selective acknowledgements.
//! It does so once for each slot and heartbeat, so reordered frames cause a bounded number of
//! duplicates. Other losses are repaired after a heartbeat interval without progress: that of the
//! last frame of a burst, or of several frames in a row that have more than 64 slots together.
//! [`peer`](super::peer) limits the retransmissions to a member that makes no progress.
//!
//! The *window* holds the uncompacted log slots. An *epoch* is a period of fixed membership, which
//! a *stop* entry ends. `config.patience` is the timeout, which is also the heartbeat interval, and
//! `rule.write()` gives the phase 2 quorums.

use core::num::NonZeroU8;

use clocks::{Canonical, Instant};
use quorum::{Member, MemberSet, System};

use super::node::Multi;
use super::peer::Peer;
use super::phase::{Gap, Phase};
use super::{Slot, WindowMemory};
use crate::Ballot;

/// # Timers
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// Fires the timers that are due. Calling it early is harmless.
    ///
    /// If a wrong clock reading far in the future has delayed the timers, they resume once the node
    /// has been given two correct readings, as [`clocks::Latest`] describes.
    pub fn handle_timeout(&mut self, now: Instant) {
        // Nothing is due, and the clock has not gone back.
        if (self.clock.now()..self.poll_timeout()).contains(&now) {
            return;
        }
        self.read_clock(now);
        self.elector.end_probe(&self.config, now);
        if self.elector.poll_timeout() <= now {
            // `gap` records that another member was ahead. Let that expire, because the member may
            // be down or faulty. The next campaign shows whether this member still lags.
            self.gap = self.gap.and_then(|gap| {
                let rounds_left = NonZeroU8::new(gap.rounds_left.get() - 1)?;
                Some(Gap { rounds_left, ..gap })
            });
            let can_lead = self.check_storage() && !self.is_behind() && !self.is_lease_granted(now);
            self.elector.handle_timeout(&self.config, now, can_lead);
            self.follow_election(now);
        }
        if matches!(self.phase, Phase::Following) || now < self.next_heartbeat {
            return;
        }
        for peer in &mut self.peers {
            if matches!(self.phase, Phase::Leading { .. }) {
                peer.record_heartbeat(self.log.base(), self.log.end());
            }
            peer.asks_for_reply = true;
        }
        self.request_due = self.others;
        self.next_heartbeat = now.saturating_add(self.config.patience);
        if matches!(self.phase, Phase::Leading { .. }) {
            self.start_lease_renewal();
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[inline]
    #[must_use]
    pub fn poll_timeout(&self) -> Instant {
        let election = self.elector.next_deadline(&self.clock);
        match self.phase {
            Phase::Following => election,
            Phase::Preparing { .. } | Phase::Leading { .. } => election.min(self.next_heartbeat),
        }
    }

    /// Whether this member cannot lead yet, because it needs a snapshot or must compact its window.
    #[inline]
    pub(super) fn is_behind(&self) -> bool {
        self.gap.is_some_and(|gap| {
            self.log.chosen() < gap.chosen
                || self.log.window_end() < gap.chosen.plus(gap.len.into())
        })
    }

    /// Handles phase 2b: `from` has accepted all slots before `end`, and those in `ack_bitmap`.
    #[inline]
    pub(super) fn on_accepted(
        &mut self,
        now: Instant,
        from: Member,
        ballot: Ballot,
        (end, ack_bitmap): (Slot, u64),
        round: u32,
    ) {
        match self.phase {
            Phase::Leading { ballot: own, .. } if own == ballot && end <= self.log.end() => {}
            Phase::Leading { .. } | Phase::Preparing { .. } | Phase::Following => return,
        }
        let (current_round, base, log_end) = (self.round, self.log.base(), self.log.end());
        let Some(peer) = self.peers.get_mut(from.index()) else {
            return;
        };
        // Round numbers wrap, so compare their distances from the current round.
        if current_round.wrapping_sub(round) < current_round.wrapping_sub(peer.round) {
            peer.round = round;
        }
        let (timeout, advance) = (self.config.patience, end.since(peer.acked_end));
        peer.pace.record_ack(now, timeout, advance, ack_bitmap != 0);
        let is_news = peer.record_ack(end, ack_bitmap, base..log_end);
        let has_unsent = peer.has_unsent(base, log_end);
        self.maybe_renew_lease();
        if is_news {
            if has_unsent {
                self.request_due.insert(from);
            }
            // Only an acknowledgement beyond the chosen prefix can extend it.
            if end > self.log.chosen() || ack_bitmap != 0 {
                self.maybe_choose();
            }
        }
    }

    /// Handles a nack: steps down if another member has promised a higher ballot.
    pub(super) fn on_refused(&mut self, promised: Ballot) {
        self.elector.observe(&self.config, promised);
        let own = match self.phase {
            Phase::Following => return,
            Phase::Preparing { ballot, .. } | Phase::Leading { ballot, .. } => ballot,
        };
        if own < promised {
            self.become_following();
        }
    }

    /// Looks for newly chosen slots after the leader's own votes became durable. Those votes can
    /// complete a quorum only if a peer has acknowledged slots that are not chosen yet, or if the
    /// leader is a quorum by itself.
    #[inline]
    pub(super) fn on_own_votes_stored(&mut self) {
        let chosen = self.log.chosen();
        let is_ahead = |peer: &Peer| peer.acked_end > chosen || peer.ack_bitmap != 0;
        let me = MemberSet::single(self.config.me);
        if self.peers.iter().any(is_ahead) || self.config.rule.write().is_quorum(me) {
            self.maybe_choose();
        }
    }

    /// Extends the chosen prefix over the slots that a phase 2 quorum has accepted.
    #[inline]
    pub(super) fn maybe_choose(&mut self) {
        let Phase::Leading { .. } = self.phase else {
            return;
        };
        let (me, stored) = (self.config.me, self.log.durable_end());
        let acked_end = |member: Member| match self.peers.get(member.index()) {
            Some(peer) if member != me => peer.acked_end.number(),
            Some(_) | None => stored.number(),
        };
        let rule = self.config.rule.write();
        let mut chosen = Slot::new(rule.committed(acked_end));
        // That was the prefix that a quorum has accepted without holes. Members may have holes in
        // different slots, so continue slot by slot.
        if self.peers.iter().any(|peer| peer.ack_bitmap != 0) {
            while chosen < stored && rule.is_quorum(self.accepted_by(chosen)) {
                chosen = chosen.plus(1);
            }
        }
        if self.log.learn_chosen(chosen) {
            // Tell the followers, so that they can apply the new slots.
            self.request_due = self.others;
            self.maybe_propose_stop();
        }
    }

    /// The members that have durably accepted `slot` in this leader's ballot.
    fn accepted_by(&self, slot: Slot) -> MemberSet {
        let mut accepted_by: MemberSet = self
            .config
            .others()
            .iter()
            .filter(|member| {
                let peer = self.peers.get(member.index());
                peer.is_some_and(|peer| peer.has_acked(slot))
            })
            .collect();
        if slot < self.log.durable_end() {
            accepted_by.insert(self.config.me);
        }
        accepted_by
    }
}
