//! What members and clients say to each other.
//!
//! No message has more than one request and one certificate. A view change and a new view are several messages, and each of them can
//! be checked alone.

use crate::{
    Checkpoint, Digest, Evidence, Group, Prepared, Quorum, Request, Sequence, Signature, Statement,
    Verifier, View, ViewChange, Vote,
};

/// The content of a [`Frame`](crate::Frame).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message<'a> {
    /// From a client, or passed on by a member.
    #[cfg_attr(feature = "serde", serde(borrow))]
    Request(Request<'a>),
    /// To a client: its latest request was executed.
    Reply {
        /// The number of that request.
        number: u64,
        /// What the service answered.
        result: &'a [u8],
    },
    /// The primary proposes a request for a slot.
    PrePrepare {
        /// The view.
        view: View,
        /// The slot.
        sequence: Sequence,
        /// `None` is the null request.
        request: Option<Request<'a>>,
        /// Under [`Statement::Prepare`]: the proposal is also the primary's vote.
        signature: Signature,
        /// For the same request, if the new view has a claim for this slot.
        prepared: Option<Prepared<'a>>,
    },
    /// A member has accepted a proposal. Other members may pass it on.
    Prepare {
        /// The view.
        view: View,
        /// The slot.
        sequence: Sequence,
        /// Of the request.
        digest: Digest,
        /// Under [`Statement::Prepare`].
        vote: Vote,
    },
    /// The sender has stored a prepared certificate. Nobody shows this to others, so it has no signature.
    Commit {
        /// The view.
        view: View,
        /// The slot.
        sequence: Sequence,
        /// Of the request.
        digest: Digest,
    },
    /// The sender has reached this state.
    Checkpoint(Checkpoint, Signature),
    /// A quorum has reached this state, and the sender has its snapshot.
    Stable(
        Checkpoint,
        #[cfg_attr(feature = "serde", serde(borrow))] Quorum<'a>,
    ),
    /// To the next primary.
    #[cfg_attr(feature = "serde", serde(borrow))]
    ViewChange(ViewChange<'a>),
    /// To the next primary: the proof of one claim of a view change.
    Certificate {
        /// The slot.
        sequence: Sequence,
        /// `None` is the null request.
        request: Option<Request<'a>>,
        /// For that request.
        prepared: Prepared<'a>,
    },
    /// From the primary: one of the view changes on which its view rests.
    #[cfg_attr(feature = "serde", serde(borrow))]
    NewView(ViewChange<'a>),
    /// What the sender has, so that the receiver can send what it lacks.
    Status(Status),
    /// The sender knows that this request is committed. The word of f + 1 members is enough.
    Decided {
        /// The slot.
        sequence: Sequence,
        /// `None` is the null request.
        request: Option<Request<'a>>,
    },
    /// Asks for a part of a snapshot.
    Fetch {
        /// The checkpoint.
        sequence: Sequence,
        /// Where the part begins.
        offset: u64,
    },
    /// A part of a snapshot: whole blocks of 128 bytes, or all that is left.
    Part {
        /// The checkpoint.
        sequence: Sequence,
        /// Where the part begins.
        offset: u64,
        /// The part.
        bytes: &'a [u8],
    },
    /// A member has lied.
    Evidence(Evidence),
}

/// How far a member is. Sets of slots have bit `sequence % W` for each, and speak of the member's view.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Status {
    /// Its view.
    pub view: View,
    /// Whether it has the new view of that view.
    pub is_established: bool,
    /// Whether it wants a status in return.
    pub is_question: bool,
    /// Its stable checkpoint.
    pub stable: Sequence,
    /// It knows the request of every slot up to this one.
    pub decided: Sequence,
    /// Slots in which it has voted.
    pub accepted: u64,
    /// Slots for which it needs no more prepares.
    pub prepared: u64,
    /// Slots for which it needs no more commits.
    pub committed: u64,
    /// The Byzantine members against which it has evidence, a bit for each. The highest bit is no
    /// member: see [`is_suspecting`](Status::is_suspecting).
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
    /// The request or [batch](Request::is_batch) in it, unless there is none or it is null.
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

    /// Whether all signatures in a message of this member are right. It needs no secret, so an auditor can ask it too.
    pub fn is_signed(&self, sender: u8, group: Group, verifier: &impl Verifier) -> bool {
        let digest = Request::digest(self.request(), verifier);
        let is_signed =
            |request: &Request<'_>| request.is_signed(digest, group, verifier, &|_| false);
        self.request().is_none_or(is_signed) && self.has_votes(sender, &digest, group, verifier)
    }

    /// The same for the signatures of members alone. The digest is that of the request.
    pub(crate) fn has_votes(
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
                ) && prepared.as_ref().is_none_or(|it| certifies(it, sequence))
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
