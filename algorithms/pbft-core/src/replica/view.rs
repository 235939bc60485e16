//! The view change: the members replace a primary, and keep every request that may have been
//! committed, `[Castro99 §4.4]`.
//!
//! A member that leaves a view signs a *claim* for each slot: the view of its prepared certificate,
//! which is a quorum of prepares for one request. The next primary collects a quorum of these view
//! changes, the *basis*, and broadcasts them as its new-view message. A backup then accepts a
//! proposal for a slot only with a certificate at least as recent as every claim for that slot. If
//! there is no claim, the primary may propose anything, and fills gaps with null requests.
//!
//! This is safe because a request committed in view v has certificates at a quorum. Every later
//! basis includes an honest member of that quorum. That member claims v or later, or has a
//! checkpoint beyond the slot, which closes the slot. By induction over the views, every
//! certificate from v on is for the same request.
//!
//! # Deviations
//!
//! In the paper a view change contains its certificates, and a new view contains a quorum of view
//! changes, which takes kilobytes. Here they are sent one by one, like the timeout certificates of
//! `[Gelashvili22]`. The primary counts a view change only once it has a certificate for each
//! claim, so a false claim invalidates only its sender's view change. A certificate comes with its
//! request, so the primary never has to propose a request that no member still has.

use super::Replica;
use super::poll::ControlMessage;
use super::slot::{SlotMessage, Stance};
use crate::bytes::{VIEW_MAX, copy};
use crate::members::Set;
use crate::proof::Certificate;
use crate::request::OwnedRequest;
use crate::{Instant, Keys, Prepared, Request, Sequence, Signature, View, ViewChange, Vote};

/// A stored [`ViewChange`] for the current view.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Change<const W: usize> {
    /// The sequence number of the signer's stable checkpoint.
    stable: Sequence,
    /// For each slot after `stable`: the claimed view plus one, or 0 for no claim; little-endian.
    claims: [[u8; 4]; W],
    signature: Signature,
}

impl<const W: usize> Change<W> {
    pub(super) const NONE: Self = Change {
        stable: 0,
        claims: [[0; 4]; W],
        signature: Signature([0; 64]),
    };

    pub(super) fn new(change: &ViewChange<'_>) -> Self {
        let mut claims = [[0; 4]; W];
        copy(&mut claims, change.claims);
        Change {
            stable: change.stable,
            claims,
            signature: change.vote.signature,
        }
    }

    /// Rebuilds the full message, given the view and the signer, which are not stored.
    pub(super) const fn get(&self, view: View, signer: u8) -> ViewChange<'_> {
        let vote = Vote {
            signer,
            signature: self.signature,
        };
        ViewChange {
            view,
            stable: self.stable,
            claims: &self.claims,
            vote,
        }
    }

    /// The view in which the signer claims to have prepared this slot, if any.
    fn claim(&self, sequence: Sequence) -> Option<View> {
        let index = usize::try_from(sequence.checked_sub(self.stable + 1)?).ok()?;
        View::from_le_bytes(*self.claims.get(index)?).checked_sub(1)
    }
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// Leaves the view at once. The primary changes when f + 1 members have left. During a view
    /// change it does nothing, so a member that is cut off gets at most one view ahead.
    ///
    /// A primary can delay each request by a little less than the view timeout without being
    /// suspected. An application that finds the primary too slow calls this on all members,
    /// `[Clement09]`. A member that leaves alone goes on executing, but votes again only in a later
    /// view.
    pub fn suspect(&mut self, now: Instant) {
        if self.is_established {
            self.advance_clock(now);
            self.start_view_change(self.view + 1);
        }
    }

    /// Whether the replica's view timer has expired, and it waits for f others to suspect the
    /// primary too. If this lasts, the member is cut off or lags, or too many others are down.
    pub fn is_suspecting(&self) -> bool {
        self.timer.is_expired()
    }

    /// Whether this replica is the primary of a view that it has yet to establish, and so collects
    /// view changes.
    pub(super) fn is_collecting(&self) -> bool {
        !self.is_established && self.primary() == self.config.me
    }

    /// Restarts the view timer. In an established view it runs only if a request is pending.
    pub(super) fn restart_timer(&mut self) {
        // The restart withdraws the suspicion, which is part of the status.
        if self.timer.is_expired() {
            self.mark_status_changed();
        }
        self.timer.stop();
        if self.is_established && !self.queue.is_empty() {
            self.timer.start(self.now());
        }
        self.maybe_start_change_timer();
    }

    /// Shortens a timeout that has grown and restarts the view timer, after progress in this slot.
    pub(super) fn on_progress(&mut self, sequence: Sequence) {
        if self.timer.is_backed_off() {
            let is_voted =
                |it: &Sequence| self.slot(*it).is_some_and(|it| it.stance != Stance::Open);
            let last_voted = self.window().rfind(is_voted).unwrap_or(0).max(sequence);
            let now = self.now();
            self.timer.decay(&self.config, now, sequence, last_voted);
        }
        self.restart_timer();
    }

    /// Announces that this replica suspects the primary, and leaves the view if f others agree.
    pub(super) fn on_timer_expired(&mut self) {
        self.timer.expire();
        self.request_status(self.peers);
        self.mark_status_changed();
        self.maybe_leave();
    }

    /// Leaves the view if this member and f others want to.
    pub(super) fn maybe_leave(&mut self) {
        let expired = self.timer.expired_peers;
        // A member that has suspected the primary and then left must count only once.
        let others = self.peers.without(expired);
        let have_left = self.views.count(others, |known| *known > self.view);
        if self.timer.is_expired() && expired.len() + have_left >= self.config.group.liars_max() {
            self.start_view_change(self.view + 1);
        }
    }

    /// The latest view in which a member of the basis prepared this slot.
    pub(super) fn claim(&self, sequence: Sequence) -> Option<View> {
        let claim = |member| self.changes.get(member)?.claim(sequence);
        self.basis.iter().filter_map(claim).max()
    }

    /// Whether the new view allows a proposal whose certificate, if any, is from view `prepared`.
    pub(super) fn is_justified(&self, sequence: Sequence, prepared: Option<View>) -> bool {
        // A slot is closed if a member of the basis has a checkpoint that covers it.
        let covers = |change: &Change<W>| sequence <= change.stable;
        let is_closed = self.changes.count(self.basis, covers) > 0;
        // `None` is less than any view, so a slot without a claim needs no certificate.
        !is_closed && self.claim(sequence) <= prepared && prepared <= Some(self.view)
    }

    /// Records a peer's view. Any f + 1 members include an honest one, so the replica joins a view
    /// that they have reached, `[Castro99 §4.5.2]`.
    pub(super) fn on_view_seen(&mut self, from: u8, view: View) {
        if self.views.get(from).is_none_or(|known| *known >= view) {
            return;
        }
        self.views.set(from, view);

        let has_honest = |view: &View| self.reached(*view) > self.config.group.liars_max();
        let views = self
            .peers
            .iter()
            .filter_map(|peer| self.views.get(peer).copied());
        match views.filter(has_honest).max() {
            Some(view) if view > self.view => self.start_view_change(view),
            _ => self.maybe_start_change_timer(),
        }
    }

    /// The number of other members that have entered this view or a later one.
    pub(super) fn reached(&self, view: View) -> usize {
        self.views.count(self.peers, |known| *known >= view)
    }

    /// Starts the timer of a view change, but only once a quorum has entered the view, so that an
    /// isolated member does not race ahead.
    fn maybe_start_change_timer(&mut self) {
        if !self.is_established && self.reached(self.view) + 1 >= self.config.group.quorum() {
            self.timer.start(self.now());
        }
    }

    /// Leaves the current view for `view` or a later one, and begins the view change.
    pub(super) fn start_view_change(&mut self, view: View) {
        if view > VIEW_MAX {
            return;
        }

        // Skip the views whose primary is known to have equivocated. There is evidence against at
        // most F members.
        let group = self.config.group;
        let liars = self.liars();
        let is_honest = |view: &View| !liars.contains(group.primary(*view));
        let view = (view..=VIEW_MAX)
            .take(F + 1)
            .find(is_honest)
            .unwrap_or(view);

        self.view = view;
        self.is_established = false;
        self.basis = Set::EMPTY;
        self.timer.back_off(&self.config);

        // Votes belong to the old view. Requests, certificates and decisions carry over.
        for slot in &mut self.slots {
            slot.clear_votes();
            slot.stance = Stance::Open;
            slot.unsent = Default::default();
        }
        self.queue.clear_ordered();
        self.unsent.clear_view();

        self.storage.mark_all_changed();
        self.request_status(self.peers);
        self.mark_status_changed();
        self.begin_change();
    }

    /// Performs this replica's part of a view change, including after a restart.
    pub(super) fn begin_change(&mut self) {
        self.maybe_start_change_timer();
        if self.is_collecting() {
            self.maybe_establish();
        } else {
            self.sign_change();
            self.schedule_change();
        }
    }

    /// Builds and signs this replica's view change, with a claim for each slot that has a
    /// certificate.
    fn sign_change(&mut self) {
        let mut change = Change {
            stable: self.low(),
            ..Change::NONE
        };
        for (claim, sequence) in change.claims.iter_mut().zip(self.window()) {
            let view = self.slot(sequence).and_then(|slot| slot.prepared_view());
            *claim = view.map_or(0, |view| view + 1).to_le_bytes();
        }

        let statement = change.get(self.view, self.config.me).statement(&self.keys);
        change.signature = self.sign(&statement).signature;
        self.changes.set(self.config.me, change);
    }

    /// Schedules the view change and its certificates for the primary.
    pub(super) fn schedule_change(&mut self) {
        let primary = Set::one(self.primary());
        self.unsent.schedule(ControlMessage::ViewChange, primary);
        for sequence in self.window() {
            self.schedule(sequence, SlotMessage::Certificate, primary);
        }
    }

    /// Handles a view change, received either by the primary or from it as part of the new view.
    #[cold]
    pub(super) fn on_change(&mut self, change: &ViewChange<'_>) {
        self.changes.set(change.vote.signer, Change::new(change));
        self.basis.insert(change.vote.signer);
        if self.is_collecting() {
            self.maybe_establish();
        } else if self.basis.len() >= self.config.group.quorum() {
            self.become_established();
        }
    }

    /// Keeps a certificate that the collecting primary has received, which may back a view change.
    #[cold]
    pub(super) fn on_certificate(
        &mut self,
        sequence: Sequence,
        request: Option<&Request<'_>>,
        prepared: Prepared<'_>,
    ) {
        if let Some(slot) = self.slot_mut(sequence) {
            slot.hold(request);
            slot.prepared = Some((prepared.view, Certificate::new(prepared.quorum)));
            self.storage.mark_changed(Self::bit(sequence));
            self.maybe_establish();
        }
    }

    /// Whether a view change is *backed*: the primary has a checkpoint and certificates at least as
    /// recent as those that it claims.
    fn is_backed(&self, change: &Change<W>) -> bool {
        let prepared = |sequence| self.slot(sequence)?.prepared_view();
        change.stable <= self.low()
            && self
                .window()
                .all(|sequence| change.claim(sequence) <= prepared(sequence))
    }

    /// Establishes the view, if this replica is its primary and has a quorum of backed view
    /// changes.
    pub(super) fn maybe_establish(&mut self) {
        if !self.is_collecting() {
            return;
        }

        // Choose exactly a quorum: this replica, and members whose claims it can prove.
        let quorum = self.config.group.quorum();
        let mut basis = Set::one(self.config.me);
        for member in self.basis.iter() {
            if basis.len() < quorum
                && self
                    .changes
                    .get(member)
                    .is_some_and(|change| self.is_backed(change))
            {
                basis.insert(member);
            }
        }
        if basis.len() < quorum {
            return;
        }

        // The primary signs its own view change last, so that it claims every collected
        // certificate.
        self.sign_change();
        self.basis = basis;
        self.become_established();
        self.schedule_new_view(self.peers);

        // Propose again every slot up to the last claim: its request if that is prepared or
        // decided, and otherwise the null request.
        let last = self
            .window()
            .rfind(|sequence| self.claim(*sequence).is_some());
        for sequence in self.low() + 1..last.map_or(0, |last| last + 1) {
            let slot = self
                .slot(sequence)
                .filter(|slot| slot.prepared.is_some() || slot.is_decided);
            let held = slot.map_or(OwnedRequest::NULL, |slot| slot.request);
            self.propose(sequence, held.get().as_ref());
        }
        self.maybe_propose();
    }

    /// Completes the view change, at the primary or at a backup.
    fn become_established(&mut self) {
        self.is_established = true;
        self.restart_timer();
        self.unsent.clear_view();
        self.storage.mark_all_changed();
        self.request_deferred();
        self.mark_status_changed();
    }
}
