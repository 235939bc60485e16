//! Leading: who holds what, and what is chosen by it.

use core::num::NonZeroU8;

use clocks::{Canonical, Instant};
use quorum::{Member, MemberSet, System};

use super::Slot;
use super::node::Multi;
use super::peer::Peer;
use super::phase::{Gap, Phase};
use crate::Ballot;

impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize>
    Multi<V, P, A, N, W>
{
    /// Time has passed. Too early is a no-op.
    ///
    /// After a reading far in the future, timers resume with the second correct reading that any
    /// call is given, as [`clocks::Latest`] describes.
    pub fn handle_timeout(&mut self, now: Instant) {
        if (self.clock.now()..self.poll_timeout()).contains(&now) {
            return;
        }
        self.read_clock(now);
        if self.elector.poll_timeout() <= now {
            // Who said so may be gone, or may have lied: another attempt tells.
            self.gap = self.gap.and_then(|gap| {
                let rounds = NonZeroU8::new(gap.rounds.get() - 1)?;
                Some(Gap { rounds, ..gap })
            });
            let can_lead = self.check_storage() && !self.is_behind() && !self.is_bound(now);
            self.elector.handle_timeout(&self.config, now, can_lead);
            self.obey(now);
        }
        if matches!(self.phase, Phase::Following) || now < self.beat {
            return;
        }
        for peer in &mut self.peers {
            // Nothing came of what it was sent: that, or the answer, is lost.
            if matches!(self.phase, Phase::Leading { .. }) && peer.is_silent {
                peer.next = peer.held.max(self.log.base()).min(peer.next);
            }
            peer.is_silent = true;
            peer.is_due = true;
        }
        self.unserved = self.others;
        self.beat = now.saturating_add(self.config.patience);
        if matches!(self.phase, Phase::Leading { .. }) {
            self.extend_lease();
        }
    }

    /// The transport still carries frames to this member, so the next heartbeat does not send its
    /// unacknowledged values again.
    pub fn handle_backlog(&mut self, to: Member) {
        if let Some(peer) = self.peer(to) {
            peer.is_silent = false;
        }
    }

    /// A long transfer between this node and that member advances, and may hold up its answers. In the
    /// current round of the election, a leader counts the member as its follower, and a follower of
    /// that member stays content. It counts for no lease and no read.
    pub fn handle_contact(&mut self, with: Member) {
        if self.others.contains(with) {
            self.elector.handle_contact(self.config.me, with);
        }
    }

    /// When [`handle_timeout`](Self::handle_timeout) is wanted next.
    #[inline]
    #[must_use]
    pub fn poll_timeout(&self) -> Instant {
        let election = self.elector.wake_up(&self.clock);
        match self.phase {
            Phase::Following => election,
            Phase::Preparing { .. } | Phase::Leading { .. } => election.min(self.beat),
        }
    }

    /// Who lacks what this leader has compacted. The driver sends them a copy of the application's state, and they
    /// [`install`](Self::install) it.
    #[must_use]
    pub fn lagging(&self) -> MemberSet {
        let Phase::Leading { .. } = self.phase else {
            return MemberSet::EMPTY;
        };
        let is_lagging = |member: &Member| {
            let peer = self.peers.get(member.index());
            peer.is_some_and(|peer| peer.is_known && peer.held < self.log.base())
        };
        self.others.iter().filter(is_lagging).collect()
    }

    /// On a leader: the first slot that another member has not acknowledged in this ballot. It
    /// never moves back. A driver can send it to that member, which asks [`has_lost`](Self::has_lost).
    #[doc(alias = "matchIndex")]
    #[must_use]
    pub fn held(&self, member: Member) -> Option<Slot> {
        let is_leading = matches!(self.phase, Phase::Leading { .. });
        let peer = self.peers.get(member.index())?;
        (is_leading && self.others.contains(member) && peer.is_known).then_some(peer.held)
    }

    /// Whether a leader's [`held`](Self::held) for this member, in this epoch, proves that the member
    /// has lost acknowledged votes: its storage is an older copy, or has dropped its last record.
    /// Then stop it for good. The answer is right however late the number arrives.
    #[doc(alias = "amnesia")]
    #[must_use]
    pub fn has_lost(&self, held: Slot) -> bool {
        // A vote may be replaced, but is only dropped once its slot is known to be chosen.
        (self.log.chosen().number()..held.number()).any(|it| self.log.vote(Slot::new(it)).is_none())
    }

    /// Whose state this member needs: it is to lead, and what it lacks is compacted there. The driver fetches a copy and
    /// [installs](Self::install) it.
    #[inline]
    #[must_use]
    pub fn ahead(&self) -> Option<Member> {
        let gap = self.gap.filter(|_| self.is_behind())?;
        Some(gap.member)
    }

    /// Whether there is still something that keeps it from leading: a state that it lacks, or a window that its own application
    /// has to compact.
    #[inline]
    pub(super) fn is_behind(&self) -> bool {
        self.gap.is_some_and(|gap| {
            self.log.chosen() < gap.chosen || self.log.limit() < gap.chosen.plus(gap.len.into())
        })
    }

    /// The application has taken over a state that contains everything before `slot`. If that state contains an
    /// [`Entry::Stop`](super::Entry::Stop), this epoch is over: begin the next one with [`enter`](Self::enter) instead.
    pub fn install(&mut self, slot: Slot) {
        self.log.install(slot);
        self.applied = self.applied.max(slot);
        self.owed.accepted = true;
        self.maybe_stop();
    }

    #[inline]
    pub(super) fn on_accepted(
        &mut self,
        from: Member,
        ballot: Ballot,
        (end, beyond): (Slot, u64),
        round: u32,
    ) {
        match self.phase {
            Phase::Leading { ballot: own, .. } if own == ballot && end <= self.log.end() => {}
            Phase::Leading { .. } | Phase::Preparing { .. } | Phase::Following => return,
        }
        let (latest, log_end) = (self.round, self.log.end());
        let Some(peer) = self.peer(from) else {
            return;
        };
        // Rounds come round: the one that is fewer behind is the later one.
        if latest.wrapping_sub(round) < latest.wrapping_sub(peer.round) {
            peer.round = round;
        }
        let is_news = peer.hear(end, beyond);
        let is_waiting = peer.next < log_end;
        self.confirm_lease();
        if is_news {
            if is_waiting {
                self.unserved.insert(from);
            }
            // What is chosen cannot pass what the latest news are about.
            if end > self.log.chosen() || beyond != 0 {
                self.maybe_choose();
            }
        }
    }

    /// Somebody takes part in a later ballot: this one has no chance any more.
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

    /// The own votes complete a quorum only if somebody else holds more than is chosen, or if they are one by themselves.
    #[inline]
    pub(super) fn on_own_votes_stored(&mut self) {
        let chosen = self.log.chosen();
        let is_ahead = |peer: &Peer| peer.held > chosen || peer.beyond != 0;
        let me = MemberSet::single(self.config.me);
        if self.peers.iter().any(is_ahead) || self.config.rule.write().is_quorum(me) {
            self.maybe_choose();
        }
    }

    /// Counts who holds what: everything that a quorum of the second phase holds is chosen.
    #[inline]
    pub(super) fn maybe_choose(&mut self) {
        let Phase::Leading { .. } = self.phase else {
            return;
        };
        let (me, stored) = (self.config.me, self.log.stored());
        let held = |member: Member| match self.peers.get(member.index()) {
            Some(peer) if member != me => peer.held.number(),
            Some(_) | None => stored.number(),
        };
        let rule = self.config.rule.write();
        let mut chosen = Slot::new(rule.committed(held));
        // Members may have gaps in different places.
        if self.peers.iter().any(|peer| peer.beyond != 0) {
            while chosen < stored && rule.is_quorum(self.holders(chosen)) {
                chosen = chosen.plus(1);
            }
        }
        if self.log.learn(chosen) {
            // They can apply it now.
            self.unserved = self.others;
            self.maybe_stop();
        }
    }

    fn holders(&self, slot: Slot) -> MemberSet {
        let mut holders: MemberSet = self
            .config
            .others()
            .iter()
            .filter(|member| {
                let peer = self.peers.get(member.index());
                peer.is_some_and(|peer| peer.holds(slot))
            })
            .collect();
        if slot < self.log.stored() {
            holders.insert(self.config.me);
        }
        holders
    }
}
