//! Publicly verifiable data: votes, certificates, view changes and evidence of equivocation.
//!
//! A *vote* is one member's signature, and a *certificate* is a quorum of votes for one statement.
//! [`Quorum`] borrows a certificate from a frame or a record. A replica collects votes in a
//! `Tally`, and keeps the complete quorum as a `Certificate`.

use core::num::NonZeroU8;

use crate::bytes::{Reader, Writer};
use crate::keys::domain;
use crate::members::Set;
use crate::{Digest, Group, Sequence, Signature, Statement, Verifier, View};

/// An encoded vote: the signer (1 byte), then the signature (64).
pub(crate) type RawVote = [u8; 65];

/// A member's signature of a [`Statement`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Vote {
    /// The member that signed.
    pub signer: u8,
    /// The member's signature of the statement.
    pub signature: Signature,
}

impl Vote {
    /// Encodes the vote: the signer, then the signature.
    #[must_use]
    pub const fn to_bytes(&self) -> [u8; 65] {
        let mut bytes = [self.signer; 65];
        let [_, signature @ ..] = &mut bytes;
        *signature = self.signature.0;
        bytes
    }

    pub(crate) const fn from_bytes([signer, signature @ ..]: &RawVote) -> Vote {
        Vote {
            signer: *signer,
            signature: Signature(*signature),
        }
    }

    /// Whether a member of the group has signed the statement.
    pub fn proves(&self, statement: &Statement, group: Group, verifier: &impl Verifier) -> bool {
        statement.is_signed(self.signer, &self.signature, group, verifier)
    }
}

/// The votes of a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Quorum<'a> {
    // The last vote is separate, so that a `Certificate` can be borrowed without copying.
    others: &'a [RawVote],
    last: &'a RawVote,
}

impl<'a> Quorum<'a> {
    /// Wraps votes encoded by [`Vote::to_bytes`]. Returns `None` if there are none.
    #[must_use]
    pub fn new(votes: &'a [[u8; 65]]) -> Option<Self> {
        let (last, others) = votes.split_last()?;
        Some(Quorum { others, last })
    }

    /// The decoded votes. Their signatures have not been verified.
    pub fn votes(&self) -> impl Iterator<Item = Vote> + use<'a> {
        self.others.iter().chain([self.last]).map(Vote::from_bytes)
    }

    /// Whether exactly a quorum of different members has signed the statement.
    pub fn proves(&self, statement: &Statement, group: Group, verifier: &impl Verifier) -> bool {
        let mut signers = Set::EMPTY;
        self.votes().for_each(|vote| signers.insert(vote.signer));
        let is_signed = |vote: Vote| vote.proves(statement, group, verifier);

        // Count first, because verifying signatures is expensive. The second count rules out a
        // member that votes twice.
        self.others.len() + 1 == group.quorum()
            && signers.len() == group.quorum()
            && self.votes().all(is_signed)
    }

    pub(crate) fn read(from: &mut Reader<'a>) -> Option<Self> {
        Quorum::new(from.arrays()?)
    }

    pub(crate) fn write(&self, out: &mut Writer<'_>) -> Option<()> {
        out.u8(u8::try_from(self.others.len() + 1).ok()?)?;
        out.put(self.others.as_flattened())?;
        out.array(self.last)
    }
}

/// A prepared certificate: a quorum has accepted one request for a slot in this view.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Prepared<'a> {
    /// The view in which the quorum accepted the request.
    pub view: View,
    /// The signatures of [`Statement::Prepare`].
    #[cfg_attr(feature = "serde", serde(borrow))]
    pub quorum: Quorum<'a>,
}

impl<'a> Prepared<'a> {
    pub(crate) fn read(from: &mut Reader<'a>) -> Option<Self> {
        let view = from.view()?;
        let quorum = Quorum::read(from)?;
        Some(Prepared { view, quorum })
    }

    pub(crate) fn write(&self, out: &mut Writer<'_>) -> Option<()> {
        out.view(self.view)?;
        self.quorum.write(out)
    }
}

/// Identifies the state after a sequence number, including the client sessions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Checkpoint {
    /// The last slot that was executed.
    pub sequence: Sequence,
    /// The length of the snapshot, in bytes.
    pub size: u64,
    /// The digest of the snapshot.
    pub digest: Digest,
}

impl Checkpoint {
    pub(crate) fn read(from: &mut Reader<'_>) -> Option<Self> {
        Some(Checkpoint {
            sequence: from.sequence()?,
            size: from.u64()?,
            digest: Digest(*from.array()?),
        })
    }

    pub(crate) fn write(&self, out: &mut Writer<'_>) -> Option<()> {
        out.u64(self.sequence)?;
        out.u64(self.size)?;
        out.array(&self.digest.0)
    }
}

/// A view-change message: a member has left all earlier views, and lists the slots that it prepared
/// in them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ViewChange<'a> {
    /// The view that the member is entering.
    pub view: View,
    /// The sequence number of the member's stable checkpoint.
    pub stable: Sequence,
    /// One *claim* for each slot after `stable`, as a little-endian `u32`: one more than the view
    /// of the member's prepared certificate for that slot, or 0 if it has none.
    #[cfg_attr(feature = "serde", serde(borrow, with = "crate::serde::rows"))]
    pub claims: &'a [[u8; 4]],
    /// The member and its signature.
    pub vote: Vote,
}

impl<'a> ViewChange<'a> {
    /// The statement that the member signs. It covers the claims through their digest.
    pub fn statement(&self, verifier: &impl Verifier) -> Statement {
        let digest = verifier.digest(&[domain::CLAIMS, self.claims.as_flattened()]);
        Statement::ViewChange(self.view, self.stable, digest)
    }

    pub(crate) fn read(from: &mut Reader<'a>) -> Option<Self> {
        Some(ViewChange {
            view: from.view()?,
            stable: from.sequence()?,
            claims: from.arrays()?,
            vote: Vote::from_bytes(from.array()?),
        })
    }

    pub(crate) fn write(&self, out: &mut Writer<'_>) -> Option<()> {
        out.view(self.view)?;
        out.u64(self.stable)?;
        out.arrays(self.claims)?;
        out.array(&self.vote.to_bytes())
    }
}

/// Proof of equivocation: a member has signed two requests for one slot in one view. An honest
/// member that keeps its disk never does.
#[doc(alias = "equivocation")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Evidence {
    /// The Byzantine member.
    #[doc(alias = "byzantine")]
    pub liar: u8,
    /// The view of both votes.
    pub view: View,
    /// The slot of both votes.
    pub sequence: Sequence,
    /// Both digests, each with the signature of its [`Statement::Prepare`].
    pub votes: [(Digest, Signature); 2],
}

impl Evidence {
    /// Pairs a member's `earlier` vote for the digest `one` with its `later` vote for `other`.
    ///
    /// Inlining this would make the compiler link `memmove`, which takes 1.5 KB on a Cortex-M.
    #[inline(never)]
    pub(crate) const fn new(
        (view, sequence): (View, Sequence),
        one: &Digest,
        [_, earlier @ ..]: &RawVote,
        other: &Digest,
        later: &Vote,
    ) -> Evidence {
        Evidence {
            liar: later.signer,
            view,
            sequence,
            votes: [(*one, Signature(*earlier)), (*other, later.signature)],
        }
    }

    /// Whether the evidence is valid: the digests differ, and the member signed both.
    pub fn is_proof(&self, group: Group, verifier: &impl Verifier) -> bool {
        let is_signed = |(digest, signature): &(Digest, Signature)| {
            Statement::Prepare(self.view, self.sequence, *digest)
                .is_signed(self.liar, signature, group, verifier)
        };
        let [(one, _), (other, _)] = &self.votes;
        one != other && self.votes.iter().all(is_signed)
    }

    pub(crate) fn read(from: &mut Reader<'_>) -> Option<Self> {
        let liar = from.u8()?;
        let view = from.view()?;
        let sequence = from.sequence()?;
        let mut vote = || Some((Digest(*from.array()?), Signature(*from.array()?)));
        Some(Evidence {
            liar,
            view,
            sequence,
            votes: [vote()?, vote()?],
        })
    }

    pub(crate) fn write(&self, out: &mut Writer<'_>) -> Option<()> {
        out.u8(self.liar)?;
        out.view(self.view)?;
        out.u64(self.sequence)?;
        self.votes.iter().try_for_each(|(digest, signature)| {
            out.array(&digest.0)?;
            out.array(&signature.0)
        })
    }
}

/// Up to 2F votes for one statement. The vote that completes the quorum goes straight into a
/// [`Certificate`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Tally<const F: usize> {
    /// The number of votes plus one. It is non-zero so that `Option<Certificate>` takes no more
    /// space.
    len_plus_one: NonZeroU8,
    /// Room for 2F votes. Stable Rust has no arithmetic in the length of an array.
    votes: [[RawVote; 2]; F],
}

impl<const F: usize> Tally<F> {
    pub(crate) const EMPTY: Self = Tally {
        len_plus_one: NonZeroU8::MIN,
        votes: [[[0; 65]; 2]; F],
    };

    /// Whether one more vote makes a quorum.
    pub(crate) fn is_full(&self, group: Group) -> bool {
        usize::from(self.len_plus_one.get()) >= group.quorum()
    }

    /// Returns the vote of `signer`, if it was counted.
    pub(crate) fn find(&self, signer: u8) -> Option<&RawVote> {
        self.votes().iter().find(|[voter, ..]| *voter == signer)
    }

    pub(crate) fn signers(&self) -> Set {
        let mut signers = Set::EMPTY;
        self.votes()
            .iter()
            .for_each(|[voter, ..]| signers.insert(*voter));
        signers
    }

    /// Counts a vote, once per signer, and returns whether it completes a quorum. That last vote is
    /// not stored here.
    pub(crate) fn add(&mut self, vote: &Vote, group: Group) -> bool {
        if self.find(vote.signer).is_some() {
            return false;
        }
        let is_last = self.is_full(group);
        if !is_last {
            self.push(&vote.to_bytes());
        }
        is_last
    }

    /// Builds the certificate, given the vote that completed the quorum.
    pub(crate) const fn complete(&self, last: &Vote) -> Certificate<F> {
        Certificate {
            others: *self,
            last: last.to_bytes(),
        }
    }

    fn push(&mut self, vote: &RawVote) {
        let len = self.len();
        if let Some(entry) = self.votes.as_flattened_mut().get_mut(len) {
            *entry = *vote;
            self.len_plus_one = self.len_plus_one.saturating_add(1);
        }
    }

    fn len(&self) -> usize {
        usize::from(self.len_plus_one.get() - 1)
    }

    fn votes(&self) -> &[RawVote] {
        let votes = self.votes.as_flattened();
        votes.get(..self.len()).unwrap_or_default()
    }
}

/// An owned [`Quorum`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Certificate<const F: usize> {
    others: Tally<F>,
    last: RawVote,
}

impl<const F: usize> Certificate<F> {
    /// A placeholder in which no member has a vote: its only signer is 255.
    pub(crate) const BLANK: Self = Certificate {
        others: Tally::EMPTY,
        last: [u8::MAX; 65],
    };

    pub(crate) fn new(quorum: Quorum<'_>) -> Self {
        let mut others = Tally::EMPTY;
        let last = *quorum.last;
        quorum.others.iter().for_each(|vote| others.push(vote));
        Certificate { others, last }
    }

    pub(crate) fn quorum(&self) -> Quorum<'_> {
        Quorum {
            others: self.others.votes(),
            last: &self.last,
        }
    }

    /// Returns the vote of `signer`, if it is part of the certificate.
    pub(crate) fn find(&self, signer: u8) -> Option<&RawVote> {
        match &self.last {
            last @ [voter, ..] if *voter == signer => Some(last),
            _ => self.others.find(signer),
        }
    }
}
