//! The messages between members and clients.
//!
//! No message has more than one request and one certificate. A view change and a new view are split
//! into several messages, each of which can be verified on its own.
//!
//! A *slot* is one sequence number in the total order. A *certificate* is a quorum of signatures
//! for one statement. A *claim*, in a view change, is the view in which the sender has prepared a
//! slot. The *null request* fills a slot and does nothing.

use crate::{
    Checkpoint, Digest, Evidence, Group, Prepared, Quorum, Request, Sequence, Signature, Statement,
    Verifier, View, ViewChange, Vote,
};

/// The content of a [`Frame`](crate::Frame).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message<'a> {
    /// A request from a client, or forwarded by a member.
    #[cfg_attr(feature = "serde", serde(borrow))]
    Request(Request<'a>),
    /// To a client: its latest request was executed.
    Reply {
        /// The number of that request.
        number: u64,
        /// The service's result.
        result: &'a [u8],
    },
    /// The primary proposes a request for a slot.
    PrePrepare {
        /// The view that the sender is the primary of.
        view: View,
        /// The slot's sequence number.
        sequence: Sequence,
        /// The request, or `None` for the null request.
        request: Option<Request<'a>>,
        /// The signature of [`Statement::Prepare`]: the proposal is also the primary's vote.
        signature: Signature,
        /// A certificate for the same request, if the new view has a claim for this slot.
        prepared: Option<Prepared<'a>>,
    },
    /// A member has accepted a proposal. Other members may relay this.
    Prepare {
        /// The view in which the vote is cast.
        view: View,
        /// The slot's sequence number.
        sequence: Sequence,
        /// The request's digest.
        digest: Digest,
        /// The vote for [`Statement::Prepare`].
        vote: Vote,
    },
    /// The sender has stored a prepared certificate. A commit is never shown to third parties, so
    /// it is not signed.
    Commit {
        /// The view in which the vote is cast.
        view: View,
        /// The slot's sequence number.
        sequence: Sequence,
        /// The request's digest.
        digest: Digest,
    },
    /// The sender has reached this state.
    Checkpoint(Checkpoint, Signature),
    /// A quorum has reached this state, and the sender has its snapshot.
    Stable(
        Checkpoint,
        #[cfg_attr(feature = "serde", serde(borrow))] Quorum<'a>,
    ),
    /// A view change, sent to the next primary.
    #[cfg_attr(feature = "serde", serde(borrow))]
    ViewChange(ViewChange<'a>),
    /// To the next primary: the proof of one claim of a view change.
    Certificate {
        /// The slot's sequence number.
        sequence: Sequence,
        /// The request, or `None` for the null request.
        request: Option<Request<'a>>,
        /// The prepared certificate for that request.
        prepared: Prepared<'a>,
    },
    /// From the primary: one of the view changes that justify its view.
    #[cfg_attr(feature = "serde", serde(borrow))]
    NewView(ViewChange<'a>),
    /// The sender's progress, from which the receiver learns which messages to send again.
    Status(Status),
    /// The sender knows that this request is committed. Matching reports from f + 1 members decide
    /// the slot.
    Decided {
        /// The slot's sequence number.
        sequence: Sequence,
        /// The request, or `None` for the null request.
        request: Option<Request<'a>>,
    },
    /// Requests a snapshot chunk.
    Fetch {
        /// The sequence number of the snapshot's checkpoint.
        sequence: Sequence,
        /// The chunk's byte offset.
        offset: u64,
    },
    /// A snapshot chunk: whole blocks of 128 bytes, or the rest of the snapshot.
    Part {
        /// The sequence number of the snapshot's checkpoint.
        sequence: Sequence,
        /// The chunk's byte offset.
        offset: u64,
        /// The chunk's contents.
        bytes: &'a [u8],
    },
    /// Proof that a member has equivocated.
    Evidence(Evidence),
}

/// A member's progress. `accepted`, `prepared` and `committed` are bit sets of slots in its current
/// view, with bit `sequence % W` for each slot, where `W` is the size of the window.
///
/// A status with no bit in `accepted` and all bits in `prepared` is a *probe*. It asks a silent
/// peer only for its status, and says nothing about the sender's slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Status {
    /// The member's current view.
    pub view: View,
    /// Whether the member has the complete new-view message for that view.
    pub is_established: bool,
    /// Whether the member wants the receiver's status in return.
    pub is_question: bool,
    /// The sequence number of the member's stable checkpoint.
    pub stable: Sequence,
    /// All slots up to this one are decided at the sender.
    pub decided: Sequence,
    /// The slots in which the member has voted.
    pub accepted: u64,
    /// The slots for which the member needs no more prepares.
    pub prepared: u64,
    /// The slots for which the member needs no more commits.
    pub committed: u64,
    /// The bit set of Byzantine members against which the member has evidence. The highest bit is a
    /// flag instead; see [`is_suspecting`](Status::is_suspecting).
    #[doc(alias = "byzantine")]
    pub liars: u16,
}

impl Status {
    /// The bit of `liars` that says that the sender's view timer has expired.
    pub(crate) const SUSPECTING: u16 = 1 << 15;

    /// Whether the sender suspects the primary of its view, and will leave if enough others do.
    #[must_use]
    pub const fn is_suspecting(&self) -> bool {
        self.liars & Self::SUSPECTING != 0
    }
}

impl<'a> Message<'a> {
    /// The message's request or [batch](Request::is_batch), unless it has none or the null request.
    #[must_use]
    pub const fn request(&self) -> Option<&Request<'a>> {
        match self {
            Self::Request(request) => Some(request),
            Self::PrePrepare { request, .. }
            | Self::Certificate { request, .. }
            | Self::Decided { request, .. } => request.as_ref(),
            Self::Reply { .. }
            | Self::Prepare { .. }
            | Self::Commit { .. }
            | Self::Checkpoint(..)
            | Self::Stable(..)
            | Self::ViewChange(_)
            | Self::NewView(_)
            | Self::Status(_)
            | Self::Fetch { .. }
            | Self::Part { .. }
            | Self::Evidence(_) => None,
        }
    }

    /// Verifies all signatures in a message from `sender`. This needs no secret key, so an auditor
    /// can call it too.
    pub fn is_signed(&self, sender: u8, group: Group, verifier: &impl Verifier) -> bool {
        let digest = Request::digest(self.request(), verifier);
        // No request counts as already checked.
        let is_signed =
            |request: &Request<'_>| request.is_signed(digest, group, verifier, &|_| false);
        self.request().is_none_or(is_signed)
            && self.has_valid_votes(sender, &digest, group, verifier)
    }

    /// Verifies the members' signatures, but not the clients'. `digest` is the digest of the
    /// message's request.
    pub(crate) fn has_valid_votes(
        &self,
        sender: u8,
        digest: &Digest,
        group: Group,
        verifier: &impl Verifier,
    ) -> bool {
        let signs = |signer, signature, statement: Statement| {
            statement.is_signed(signer, signature, group, verifier)
        };
        let certifies = |prepared: &Prepared<'_>, sequence| {
            let statement = Statement::Prepare(prepared.view, sequence, *digest);
            prepared.quorum.proves(&statement, group, verifier)
        };

        match *self {
            Self::PrePrepare {
                view,
                sequence,
                ref signature,
                ref prepared,
                ..
            } => {
                signs(
                    sender,
                    signature,
                    Statement::Prepare(view, sequence, *digest),
                ) && prepared
                    .as_ref()
                    .is_none_or(|prepared| certifies(prepared, sequence))
            }
            Self::Prepare {
                view,
                sequence,
                digest,
                ref vote,
            } => signs(
                vote.signer,
                &vote.signature,
                Statement::Prepare(view, sequence, digest),
            ),
            Self::Checkpoint(checkpoint, ref signature) => {
                signs(sender, signature, Statement::Checkpoint(checkpoint))
            }
            Self::Stable(checkpoint, quorum) => {
                quorum.proves(&Statement::Checkpoint(checkpoint), group, verifier)
            }
            Self::ViewChange(ref change) | Self::NewView(ref change) => signs(
                change.vote.signer,
                &change.vote.signature,
                change.statement(verifier),
            ),
            Self::Certificate {
                sequence,
                ref prepared,
                ..
            } => certifies(prepared, sequence),
            Self::Evidence(ref evidence) => evidence.is_proof(group, verifier),
            Self::Request(_)
            | Self::Reply { .. }
            | Self::Commit { .. }
            | Self::Status(_)
            | Self::Decided { .. }
            | Self::Fetch { .. }
            | Self::Part { .. } => true,
        }
    }
}
