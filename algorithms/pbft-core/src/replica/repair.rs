//! Retransmission: members exchange their [`Status`], and send each other the missing messages,
//! `[Castro02]`.
//!
//! No messages are retained for this; each is rebuilt from the state. At each *tick*, once per
//! retransmit interval, a member queries all others while it has unfinished work, and otherwise
//! only those whose status differed from its own. An idle group therefore falls silent, even if one
//! member has left the view alone.
//!
//! A member that is heard but hears nothing would be sent all that it lacks at every tick. So a
//! peer counts as *silent* after four ticks without an answer. A query to it is a *probe*, which
//! asks only for a status, and no requests are forwarded to it. It gets the whole status once it
//! answers.

use super::Replica;
use super::poll::ControlMessage;
use super::slot::{SlotMessage, Stance};
use crate::members::Set;
use crate::{Digest, Keys, Request, Sequence, Status};

/// How many queries in a row a peer leaves unanswered before it counts as silent.
const UNANSWERED_TICKS_MAX: usize = 4;

/// The peers that owe an answer. Set `i` holds those that were queried at the latest tick and at
/// the `i` ticks before it, and have not answered since the first of them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Unanswered([Set; UNANSWERED_TICKS_MAX + 1]);

impl Unanswered {
    pub(super) const NONE: Self = Self([Set::EMPTY; UNANSWERED_TICKS_MAX + 1]);

    pub(super) const fn silent(&self) -> Set {
        let [.., silent] = self.0;
        silent
    }

    fn on_tick(&mut self, asked: Set) {
        let mut previous = asked;
        for peers in &mut self.0 {
            previous = core::mem::replace(peers, Set(previous.0 & asked.0));
        }
    }

    fn on_answer(&mut self, peer: Set) {
        self.0 = self.0.map(|peers| peers.without(peer));
    }
}

/// Whether two members have nothing to send each other. One of them may be waiting for a later
/// view.
fn is_in_sync(one: &Status, other: &Status) -> bool {
    let later = if one.view > other.view { one } else { other };
    // A member that waits for a later view to be established has no new-view message to send.
    let views_agree = if one.view == other.view {
        one.is_established == other.is_established
    } else {
        !later.is_established
    };
    let summary = |status: &Status| (status.stable, status.decided, status.liars);
    views_agree && summary(one) == summary(other)
}

impl Status {
    /// This status as a probe. It claims to need no votes although it has accepted nothing, which
    /// no other status does. A member that does not know probes therefore sends no votes either.
    pub(super) const fn to_probe(self) -> Self {
        Self {
            is_question: true,
            accepted: 0,
            prepared: u64::MAX,
            committed: u64::MAX,
            ..self
        }
    }

    const fn is_probe(&self) -> bool {
        self.accepted == 0 && self.prepared == u64::MAX
    }
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// Schedules a retransmit tick, unless one is scheduled.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn arm_tick(&mut self) {
        if self.tick.is_none() {
            self.tick = Some(self.now().saturating_add(self.config.retransmit_interval));
        }
    }

    /// Notes that this replica's status has changed. No peer is known to match it any more.
    pub(super) fn mark_status_changed(&mut self) {
        self.in_sync = Set::EMPTY;
        self.arm_tick();
    }

    /// Schedules this replica's status for the members in `to`, and asks for theirs in return.
    pub(super) fn request_status(&mut self, to: Set) {
        self.unsent.schedule(ControlMessage::Question, to);
    }

    /// Sends this replica's status to the members whose messages came too early, which prompts them
    /// to send those messages again.
    pub(super) fn request_deferred(&mut self) {
        self.unsent
            .schedule(ControlMessage::Status, core::mem::take(&mut self.deferred));
    }

    /// Runs a retransmit tick: queries peers, retries the state transfer, and forwards waiting
    /// requests.
    pub(super) fn on_tick(&mut self) {
        let peers = self.peers;
        let mut asked = if self.is_busy() {
            peers
        } else {
            peers.without(self.in_sync)
        };
        asked.extend(core::mem::take(&mut self.deferred));
        self.request_status(asked);
        self.unanswered.on_tick(asked);
        self.tick_transfer();

        // A member that has left its view alone does not know the group's primary.
        let responsive = peers.without(self.unanswered.silent());
        let primary = if self.is_established {
            Set(Set::one(self.primary()).0 & responsive.0)
        } else {
            responsive
        };
        self.queue.tick(primary);
        // Without progress all requests go to all members, so that they suspect the primary
        // together.
        if self
            .timer
            .has_run(self.config.retransmit_interval, self.now())
        {
            self.queue.forward_all(responsive);
        }
        self.unsent.has_requests = true;

        // With no member to query, the ticks stop until there is work again.
        self.tick = None;
        if !asked.is_empty() {
            self.arm_tick();
        }
    }

    /// Whether this replica has unfinished work: a view change, a checkpoint, a request or a slot.
    fn is_busy(&self) -> bool {
        let is_unfinished = |slot: &super::Slot<F, B>| {
            slot.stance == Stance::Voted
                && !(slot.is_decided && slot.prepared_view() == Some(self.view))
        };
        // A view change counts only once f others have joined it, because fewer than f + 1 members
        // cannot make the rest follow.
        let is_changing =
            !self.is_established && self.reached(self.view) >= self.config.group.liars_max();
        is_changing
            || self.ballot.is_own
            || self.certified.is_some()
            || !self.queue.is_empty()
            || self.slots.iter().any(is_unfinished)
    }

    /// Builds this replica's status from its current state.
    pub(super) fn status(&self) -> Status {
        let mut status = Status {
            view: self.view,
            is_established: self.is_established,
            stable: self.low(),
            decided: self.decided,
            // The top bit is not a member, but the flag that this replica suspects the primary.
            liars: self.liars().0 | (u16::from(self.is_suspecting()) * Status::SUSPECTING),
            ..Status::default()
        };
        for (index, slot) in self.slots.iter().enumerate() {
            // A slot whose decision overruled this replica's vote has no use for prepares either.
            let is_prepared =
                slot.prepared_view() == Some(self.view) || slot.stance == Stance::Overruled;
            status.accepted |= u64::from(slot.stance != Stance::Open) << index;
            status.prepared |= u64::from(is_prepared) << index;
            status.committed |= u64::from(slot.is_decided) << index;
        }
        status
    }

    /// Learns a peer's progress from its status, and schedules the messages that the peer lacks.
    #[cold]
    pub(super) fn on_status(&mut self, from: u8, status: &Status) {
        self.on_view_seen(from, status.view);
        let to = Set::one(from);

        // Only the latest status counts: a member that sees progress withdraws its suspicion.
        self.timer.expired_peers = self.timer.expired_peers.without(to);
        if status.is_suspecting() && status.view == self.view {
            self.timer.expired_peers.insert(from);
        }
        self.maybe_leave();

        self.in_sync = self.in_sync.without(to);
        if is_in_sync(status, &self.status()) {
            self.in_sync.insert(from);
        }

        // The primary pauses for a member that is more than one checkpoint behind, until that
        // member has caught up.
        if status.decided >= self.decided {
            self.stop_waiting_for(to);
        } else if status.stable + (W as u64 / 2) < self.low() && self.is_primary() {
            self.pause.wait_for(from, self.now());
        }

        // Schedule the answer, and the checkpoint messages that the peer lacks.
        if status.is_question {
            self.unsent.schedule(ControlMessage::Status, to);
        } else {
            self.on_answer(to);
        }
        if status.is_probe() {
            return;
        }
        if status.stable < self.low() {
            self.unsent.schedule(ControlMessage::Stable, to);
        } else if status.stable == self.low() && self.ballot.is_own {
            self.unsent.schedule(ControlMessage::Checkpoint, to);
        }
        // This is sent only if the peer's next slot is decided here.
        self.schedule(status.decided + 1, SlotMessage::Decided, to);
        self.schedule_evidence(Set(status.liars), to);

        // A peer lacks the new view if it is in an earlier view, or has not established this one.
        // The primary sends it the new-view message. If the peer is the primary itself, it may
        // still need this replica's view change.
        let lacks_new_view = (status.view, status.is_established) < (self.view, true);
        if lacks_new_view && self.is_primary() {
            self.schedule_new_view(to);
        } else if status.view == self.view
            && lacks_new_view
            && !self.is_established
            && from == self.primary()
        {
            self.schedule_change();
        }

        if status.view == self.view {
            self.schedule_votes(status, to);
        }
    }

    /// Notes that a peer has answered. If it was silent, it has yet to learn what is missing here.
    fn on_answer(&mut self, peer: Set) {
        let probed = Set(self.unanswered.silent().0 & peer.0);
        self.unsent.schedule(ControlMessage::Status, probed);
        self.unanswered.on_answer(peer);
    }

    /// Resumes proposing if the primary was paused only for these members.
    pub(super) fn stop_waiting_for(&mut self, members: Set) {
        if self.pause.release(members, &self.config, self.now()) {
            self.maybe_propose();
        }
    }

    /// Schedules the votes that a member in the same view lacks, for the slots in both windows.
    fn schedule_votes(&mut self, status: &Status, to: Set) {
        let peer_window = status.stable + 1..status.stable + 1 + W as u64;
        for sequence in self
            .window()
            .filter(|sequence| peer_window.contains(sequence))
        {
            let lacks = |slots: u64| slots & Self::bit(sequence) == 0;
            if lacks(status.prepared) {
                // The primary repeats its proposal until the peer has voted. Any other case needs
                // this replica's prepare.
                match (self.is_primary(), lacks(status.accepted)) {
                    (true, true) => self.schedule(sequence, SlotMessage::PrePrepare, to),
                    (true, false) | (false, true) => {
                        self.schedule(sequence, SlotMessage::Prepare, to)
                    }
                    // The peer has voted but has no certificate. It may have been sent another
                    // proposal, which the relayed vote of the primary would expose.
                    (false, false) => {
                        self.schedule(sequence, SlotMessage::Prepare, to);
                        self.schedule(sequence, SlotMessage::Relay, to);
                    }
                }
            }
            if lacks(status.committed) {
                self.schedule(sequence, SlotMessage::Commit, to);
            }
        }
    }

    /// Counts a peer's report that a slot is decided. This lets a member that missed a proposal, or
    /// left the view, catch up. Any f + 1 matching reports include an honest one.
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
        if self.reports.count(self.reporters, |other| other == digest)
            <= self.config.group.liars_max()
        {
            return;
        }

        let Some(slot) = self.slot_mut(sequence) else {
            return;
        };
        // The slot is about to lose the request that this replica voted for. It must not vote for
        // another one in the same view.
        if slot.stance == Stance::Voted && !slot.request.is_same(request) {
            slot.stance = Stance::Overruled;
        }
        slot.hold(request);
        slot.is_decided = true;
        self.advance_decided();
        // The new status makes the peers report the next slot without waiting for a tick.
        self.unsent.schedule(ControlMessage::Status, self.peers);
    }
}
