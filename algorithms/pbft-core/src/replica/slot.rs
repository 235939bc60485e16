//! The state of one sequence number: a request, its latest certificate, and the votes of the
//! current view.
//!
//! A *certificate* is a quorum of prepares for one request in one view. It outlives its view,
//! because a view change must carry it into the next. [`order`](super::order) has the protocol.
//!
//! # Deviations
//!
//! The paper keeps every request and certificate until the checkpoint. A slot keeps one request,
//! and drops its certificate when it takes another request. That is safe. Suppose a request is
//! committed in some view. Then all certificates from that view on are for that request, and so are
//! all proposals that an honest member accepts later, see [`view`](super::view). So no honest
//! member ever drops a certificate on which a commit rests.

use crate::members::Set;
use crate::proof::{Certificate, RawVote, Tally};
use crate::request::OwnedRequest;
use crate::{Digest, Prepared, Request, View};

/// How this member has voted on the slot in the current view.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Stance {
    /// The member has not voted.
    Open,
    /// The member has voted for the request that the slot holds.
    Voted,
    /// The member has voted, and then learned that another request was decided. It sends no further
    /// votes.
    Overruled,
}

/// The message types that concern a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SlotMessage {
    PrePrepare,
    Prepare,
    Commit,
    /// The primary's vote, relayed to expose a primary that sent the receiver a different proposal.
    Relay,
    /// The slot's certificate, sent to the next primary to back a view change.
    Certificate,
    /// A report that the slot is committed, for a member that has missed the votes.
    Decided,
}

impl SlotMessage {
    pub(super) const ALL: [SlotMessage; 6] = [
        SlotMessage::PrePrepare,
        SlotMessage::Prepare,
        SlotMessage::Commit,
        SlotMessage::Relay,
        SlotMessage::Certificate,
        SlotMessage::Decided,
    ];
}

/// The state of one sequence number in the window.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Slot<const F: usize, const B: usize> {
    /// The request that was last proposed, certified or decided here. Initially the null request.
    pub(super) request: OwnedRequest<B>,
    /// The certificate for `request` from the latest view that is known to have one.
    pub(super) prepared: Option<(View, Certificate<F>)>,
    /// Whether `request` is known to be committed.
    pub(super) is_decided: bool,
    /// This member's own vote in the current view.
    pub(super) stance: Stance,
    /// The digest that the votes below are for. Until this member votes, it is the first one
    /// received.
    pub(super) digest: Option<Digest>,
    /// The prepares of the current view that have been counted.
    pub(super) prepares: Tally<F>,
    /// The members whose commits have been counted.
    pub(super) commits: Set,
    /// The pending recipients of each [`SlotMessage`].
    pub(super) unsent: [Set; 6],
}

impl<const F: usize, const B: usize> Slot<F, B> {
    pub(super) const EMPTY: Self = Slot {
        request: OwnedRequest::NULL,
        prepared: None,
        is_decided: false,
        stance: Stance::Open,
        digest: None,
        prepares: Tally::EMPTY,
        commits: Set::EMPTY,
        unsent: [Set::EMPTY; 6],
    };

    /// Stores a request, and drops the certificate if that is for another one.
    pub(super) fn hold(&mut self, request: Option<&Request<'_>>) {
        if !self.request.is_same(request) {
            (self.request, self.prepared) = (OwnedRequest::new(request), None);
        }
    }

    /// Forgets the prepares and commits that were counted, but keeps the certificate.
    pub(super) const fn clear_votes(&mut self) {
        (self.digest, self.prepares, self.commits) = (None, Tally::EMPTY, Set::EMPTY);
    }

    /// Whether the slot may still take this request. A decided slot never changes its request.
    pub(super) fn allows(&self, request: Option<&Request<'_>>) -> bool {
        !self.is_decided || self.request.is_same(request)
    }

    /// The view of the slot's certificate, if it has one.
    pub(super) fn prepared_view(&self) -> Option<View> {
        self.prepared.as_ref().map(|(view, _)| *view)
    }

    /// Borrows the slot's certificate, if it has one.
    pub(super) fn certificate(&self) -> Option<Prepared<'_>> {
        let (view, certificate) = self.prepared.as_ref()?;
        Some(Prepared {
            view: *view,
            quorum: certificate.quorum(),
        })
    }

    /// A member's prepare for `digest` in `view`, which must be the current view. Once the slot is
    /// prepared, the certificate has the votes.
    pub(super) fn vote(&self, signer: u8, view: View) -> Option<&RawVote> {
        match &self.prepared {
            Some((prepared_in, certificate)) if *prepared_in == view => certificate.find(signer),
            _ => self.prepares.find(signer),
        }
    }
}
