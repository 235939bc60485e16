//! Retransmission: members exchange their status, and send each other what is missing,
//! `[Castro02]`.
//!
//! No messages are retained for this; each is rebuilt from the state. A member queries all others
//! while it has unfinished work, and otherwise only those whose status differed from its own. An
//! idle group therefore falls silent, even if one member has left the view alone.

use super::Replica;
use super::poll::Tell;
use super::slot::{Say, Stance};
use crate::members::Set;
use crate::{Digest, Keys, Request, Sequence, Status};

/// Whether two members have nothing to send each other. One of them may be waiting for a later
/// view.
fn is_in_sync(one: &Status, other: &Status) -> bool {
    let later = if one.view > other.view { one } else { other };
    let views_agree = match one.view == other.view {
        true => one.is_established == other.is_established,
        false => !later.is_established,
    };
    let summary = |it: &Status| (it.stable, it.decided, it.liars);
    views_agree && summary(one) == summary(other)
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn arm_tick(&mut self) {
        if self.tick.is_none() {
            self.tick = Some(self.now().saturating_add(self.config.retransmit_interval));
        }
    }

    /// This replica's status has changed, so no peer is known to match it.
    pub(super) fn mark_moved(&mut self) {
        self.level = Set::EMPTY;
        self.arm_tick();
    }

    pub(super) fn mark_question(&mut self, to: Set) {
        self.unsent.mark(Tell::Question, to);
    }

    /// Prompts the senders of early messages to resend them.
    pub(super) fn mark_deferred(&mut self) {
        self.unsent
            .mark(Tell::Status, core::mem::take(&mut self.deferred));
    }

    pub(super) fn on_tick(&mut self) {
        let peers = self.peers;
        let mut asked = if self.is_busy() {
            peers
        } else {
            peers.without(self.level)
        };
        asked.extend(core::mem::take(&mut self.deferred));
        self.mark_question(asked);
        self.tick_transfer();
        // A member that has left its view alone does not know the group's primary.
        let primary = match self.is_established {
            true => Set::one(self.primary()),
            false => peers,
        };
        self.queue.tick(primary.without(Set::one(self.config.me)));
        // Without progress all requests go to all members, so that they suspect the primary
        // together.
        if self
            .timer
            .has_run(self.config.retransmit_interval, self.now())
        {
            self.queue.forward_all(peers);
        }
        self.unsent.has_requests = true;
        self.tick = None;
        if !asked.is_empty() {
            self.arm_tick();
        }
    }

    fn is_busy(&self) -> bool {
        let is_unfinished = |slot: &super::Slot<F, B>| {
            slot.stance == Stance::Voted
                && !(slot.is_decided && slot.prepared_view() == Some(self.view))
        };
        // Fewer than f + 1 members cannot make the others follow.
        let is_changing =
            !self.is_established && self.reached(self.view) >= self.config.group.liars_max();
        is_changing
            || self.ballot.is_own
            || self.proven.is_some()
            || !self.queue.is_empty()
            || self.slots.iter().any(is_unfinished)
    }

    pub(super) fn status(&self) -> Status {
        let mut status = Status {
            view: self.view,
            is_established: self.is_established,
            stable: self.low(),
            decided: self.decided,
            liars: self.liars().0 | (u16::from(self.is_suspecting()) * Status::SUSPECTING),
            ..Status::default()
        };
        for (place, slot) in self.slots.iter().enumerate() {
            let is_prepared =
                slot.prepared_view() == Some(self.view) || slot.stance == Stance::Overruled;
            status.accepted |= u64::from(slot.stance != Stance::Open) << place;
            status.prepared |= u64::from(is_prepared) << place;
            status.committed |= u64::from(slot.is_decided) << place;
        }
        status
    }

    #[cold]
    pub(super) fn on_status(&mut self, from: u8, status: &Status) {
        self.on_view_seen(from, status.view);
        let to = Set::one(from);
        self.timer.expired_peers = self.timer.expired_peers.without(to);
        if status.is_suspecting() && status.view == self.view {
            self.timer.expired_peers.insert(from);
        }
        self.maybe_leave();
        self.level = self.level.without(to);
        if is_in_sync(status, &self.status()) {
            self.level.insert(from);
        }
        if status.decided >= self.decided {
            self.stop_waiting_for(to);
        } else if status.stable + (W as u64 / 2) < self.low() && self.is_primary() {
            self.pause.wait_for(from, self.now());
        }
        if status.is_question {
            self.unsent.mark(Tell::Status, to);
        }
        if status.stable < self.low() {
            self.unsent.mark(Tell::Stable, to);
        } else if status.stable == self.low() && self.ballot.is_own {
            self.unsent.mark(Tell::Checkpoint, to);
        }
        self.mark(status.decided + 1, Say::Decided, to);
        self.mark_evidence(Set(status.liars), to);
        let lacks_new_view = (status.view, status.is_established) < (self.view, true);
        if lacks_new_view && self.is_primary() {
            self.mark_new_view(to);
        } else if status.view == self.view
            && lacks_new_view
            && !self.is_established
            && from == self.primary()
        {
            self.mark_change();
        }
        if status.view == self.view {
            self.mark_votes(status, to);
        }
    }

    /// Resumes proposing if the primary was paused only for these members.
    pub(super) fn stop_waiting_for(&mut self, members: Set) {
        if self.pause.release(members, &self.config, self.now()) {
            self.maybe_propose();
        }
    }

    /// Schedules the votes that a member in the same view lacks.
    fn mark_votes(&mut self, status: &Status, to: Set) {
        let theirs = status.stable + 1..status.stable + 1 + W as u64;
        for sequence in self.window().filter(|it| theirs.contains(it)) {
            let lacks = |slots: u64| slots & Self::bit(sequence) == 0;
            if lacks(status.prepared) {
                match (self.is_primary(), lacks(status.accepted)) {
                    (true, true) => self.mark(sequence, Say::PrePrepare, to),
                    (true, false) | (false, true) => self.mark(sequence, Say::Prepare, to),
                    (false, false) => {
                        self.mark(sequence, Say::Prepare, to);
                        self.mark(sequence, Say::Relay, to);
                    }
                }
            }
            if lacks(status.committed) {
                self.mark(sequence, Say::Commit, to);
            }
        }
    }

    /// Lets a member that missed a proposal, or left the view, catch up. Any f + 1 matching reports
    /// include an honest one.
    #[cold]
    pub(super) fn on_decided(
        &mut self,
        from: u8,
        sequence: Sequence,
        request: Option<&Request<'_>>,
        digest: &Digest,
    ) {
        self.reports.set(from, *digest);
        self.reporters.insert(from);
        if self.reports.count(self.reporters, |it| it == digest) <= self.config.group.liars_max() {
            return;
        }
        let Some(slot) = self.slot_mut(sequence) else {
            return;
        };
        if slot.stance == Stance::Voted && !slot.request.is(request) {
            slot.stance = Stance::Overruled;
        }
        slot.hold(request);
        slot.is_decided = true;
        self.advance_decided();
        self.unsent.mark(Tell::Status, self.peers);
    }
}
