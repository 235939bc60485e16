//! The normal case: pre-prepare, prepare, commit, `[Castro99 §4.2]`.
//!
//! The primary proposes a request for a slot (a sequence number). Each member votes for at most one
//! request per slot and view, so at most one gets a quorum of prepares. That quorum is a *prepared
//! certificate*, and a member that has stored one sends a commit. A quorum of commits decides the
//! slot, because every later view will then learn of the certificate. Nothing is executed before
//! that.
//!
//! # Deviations
//!
//! The primary's pre-prepare is signed as a prepare and counts as its one vote. So a certificate is
//! simply a quorum of signers.

use super::Replica;
use super::slot::{SlotMessage, Stance};
use crate::bytes::Writer;
use crate::members::Set;
use crate::request::OwnedRequest;
use crate::{Batching, Digest, Keys, Request, Sequence, Statement, Vote};

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// Handles a request from a client, or one that a peer has forwarded.
    pub(super) fn on_request(&mut self, request: &Request<'_>) {
        self.enqueue(request);
        self.maybe_propose();
    }

    /// Queues a request, or the requests of a batch, if they are new. In an established view, a new
    /// request starts the view timer.
    pub(super) fn enqueue(&mut self, request: &Request<'_>) {
        let is_primary = self.primary() == self.config.me;
        for request in request.requests() {
            if self.queue.push(&request, is_primary) && self.is_established {
                self.timer.start(self.now());
            }
        }
    }

    /// Assigns the free slots to the oldest pending requests, if this replica is the primary.
    pub(super) fn maybe_propose(&mut self) {
        // The primary proposes nothing while it pauses for a member that is fetching a snapshot.
        if !self.is_primary() || self.pause.deadline(&self.config).is_some() {
            return;
        }

        for sequence in self.decided + 1..self.window().end {
            let slot = self.slot(sequence);
            if !slot.is_some_and(|slot| slot.stance == Stance::Open && !slot.is_decided) {
                continue;
            }
            let Some(&oldest) = self.queue.next_unordered() else {
                return;
            };
            // `propose` marks the request as ordered, so the next slot gets another one.
            let held = self.take_batch().unwrap_or(oldest);
            self.propose(sequence, held.get().as_ref());
        }
    }

    /// Takes as many of the oldest requests as fit in one slot, and returns them as a batch.
    /// Returns `None` if batching is off, or unless at least two fit.
    #[inline(never)]
    fn take_batch(&mut self) -> Option<OwnedRequest<B>> {
        if self.batching != Batching::Propose {
            return None;
        }
        let mut bytes = [0; B];
        let mut count = 0;
        let mut len = 0;
        let mut out = Writer::new(&mut bytes);
        while let Some(&held) = self.queue.next_unordered()
            && let Some(request) = held.get()
            && request.write(&mut out).is_some()
        {
            self.queue.mark_ordered(&request);
            count += 1;
            // A request that does not fit may be written in part, so note where this one ends.
            len = out.written().len();
        }

        let batch = Request::batch(count, bytes.get(..len)?);
        (count > 1).then(|| OwnedRequest::new(Some(&batch)))
    }

    /// Votes for a request as the primary, and schedules its pre-prepare.
    pub(super) fn propose(&mut self, sequence: Sequence, request: Option<&Request<'_>>) {
        self.accept(
            sequence,
            request,
            &Request::digest(request, &self.keys),
            None,
        );
        self.schedule(sequence, SlotMessage::PrePrepare, self.peers);
    }

    /// Votes for the primary's proposal, unless this replica has voted in the slot already. `vote`
    /// is the primary's own vote.
    pub(super) fn on_pre_prepare(
        &mut self,
        sequence: Sequence,
        request: Option<&Request<'_>>,
        digest: &Digest,
        vote: &Vote,
    ) {
        if self.detect_equivocation(sequence, digest, vote) {
            return;
        }
        if self
            .slot(sequence)
            .is_some_and(|slot| slot.stance == Stance::Open)
        {
            self.accept(sequence, request, digest, Some(vote));
            self.schedule(sequence, SlotMessage::Prepare, self.peers);
            // Votes that were deferred because the slot's digest was in doubt can be judged now.
            self.request_deferred();
        }
    }

    /// Votes for a request. The vote is sent once the slot is durable. At a backup, `primary` is
    /// the primary's vote from the pre-prepare.
    fn accept(
        &mut self,
        sequence: Sequence,
        request: Option<&Request<'_>>,
        digest: &Digest,
        primary: Option<&Vote>,
    ) {
        let group = self.config.group;
        let Some(slot) = self.slot_mut(sequence) else {
            return;
        };

        // Votes that arrived before the proposal may be for another request.
        let has_other_votes = slot.digest.is_some_and(|known| known != *digest);
        if has_other_votes {
            slot.clear_votes();
        }
        slot.hold(request);
        // If the tally is full, this replica's vote completes the quorum without the primary's.
        if let Some(vote) = primary.filter(|_| !slot.prepares.is_full(group)) {
            slot.prepares.add(vote, group);
        }

        self.storage.mark_changed(Self::bit(sequence));
        self.vote(sequence, digest);
        if let Some(request) = request {
            self.mark_ordered(request);
        }
        // A quorum of commits may have arrived before the proposal.
        self.maybe_decide(sequence);
    }

    /// Signs and counts this replica's prepare for the slot's request.
    pub(super) fn vote(&mut self, sequence: Sequence, digest: &Digest) {
        let vote = self.sign(&Statement::Prepare(self.view, sequence, *digest));
        if let Some(slot) = self.slot_mut(sequence) {
            slot.stance = Stance::Voted;
        }
        self.count_prepare(sequence, digest, &vote);
    }

    /// Records that a request, or each request of a batch, has a slot in this view.
    pub(super) fn mark_ordered(&mut self, request: &Request<'_>) {
        self.enqueue(request);
        request
            .requests()
            .for_each(|inner| self.queue.mark_ordered(&inner));
    }

    /// Counts a peer's prepare, unless it contradicts an earlier vote of the same member.
    pub(super) fn on_prepare(&mut self, sequence: Sequence, digest: &Digest, vote: &Vote) {
        if !self.detect_equivocation(sequence, digest, vote) {
            self.count_prepare(sequence, digest, vote);
        }
    }

    /// Counts a prepare. If it completes a quorum and this replica has voted, the slot is prepared:
    /// the certificate is stored, and then the commit is sent.
    fn count_prepare(&mut self, sequence: Sequence, digest: &Digest, vote: &Vote) {
        let group = self.config.group;
        let view = self.view;
        let Some(slot) = self.slot_mut(sequence) else {
            return;
        };
        slot.digest = Some(*digest);
        if slot.prepares.add(vote, group) && slot.stance == Stance::Voted {
            slot.prepared = Some((view, slot.prepares.complete(vote)));
            self.storage.mark_changed(Self::bit(sequence));
            self.schedule(sequence, SlotMessage::Commit, self.peers);
        }
    }

    /// Counts a commit, which may be this replica's own.
    pub(super) fn on_commit(&mut self, from: u8, sequence: Sequence, digest: &Digest) {
        if let Some(slot) = self.slot_mut(sequence) {
            slot.digest.get_or_insert(*digest);
            slot.commits.insert(from);
            self.maybe_decide(sequence);
        }
    }

    /// Decides the slot if it has a quorum of commits and this member has voted. Without its own
    /// vote, the member has only the request's digest, which it cannot execute.
    fn maybe_decide(&mut self, sequence: Sequence) {
        let quorum = self.config.group.quorum();
        if let Some(slot) = self.slot_mut(sequence)
            && slot.stance == Stance::Voted
            && !slot.is_decided
            && slot.commits.len() >= quorum
        {
            slot.is_decided = true;
            self.advance_decided();
        }
    }

    /// Moves `decided` past all consecutive decided slots.
    pub(super) fn advance_decided(&mut self) {
        while self
            .slot(self.decided + 1)
            .is_some_and(|slot| slot.is_decided)
        {
            self.decided += 1;
            // The reports were about the slot that is now decided.
            self.reporters = Set::EMPTY;
            self.mark_status_changed();
        }
    }
}
