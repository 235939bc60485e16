//! Writes frames: [`begin`](Writer::begin), one message, [`seal`](Writer::seal).
//!
//! There is one function for each kind of message. A replica calls them directly with the data in
//! its slots, so no [`Message`] is built on the way out. Each returns `None` if the buffer is too
//! short. The parent module reads the same format.

use super::{CLIENT, SLOT_BYTES, kind};
use crate::bytes::Writer;
use crate::proof::RawVote;
use crate::{
    Checkpoint, Digest, Evidence, Group, Keys, Message, Party, Prepared, Quorum, Request, Sequence,
    Status, View, ViewChange,
};

/// Encodes a party in two bytes: a member's index, or a client's id with the `CLIENT` bit set.
fn encode_party(party: Party) -> Option<[u8; 2]> {
    match party {
        Party::Member(member) => Some([member, 0]),
        Party::Client(client) => client.checked_add(CLIENT).map(u16::to_le_bytes),
    }
}

impl<'a> Writer<'a> {
    /// Starts a frame with its sender and receiver.
    #[inline]
    pub(crate) fn begin(from: Party, to: Party, buffer: &'a mut [u8]) -> Option<Self> {
        let mut out = Writer::new(buffer);
        let [a, b] = encode_party(from)?;
        let [c, d] = encode_party(to)?;
        out.array(&[a, b, c, d])?;
        Some(out)
    }

    /// Appends the tag (the MAC) over the group and everything written so far, and returns the
    /// frame.
    #[inline]
    pub(crate) fn seal(mut self, group: &Group, keys: &impl Keys, to: Party) -> Option<&'a [u8]> {
        let tag = keys.tag(to, &[group.name(), self.written()]);
        self.array(&tag.0)?;
        Some(self.finish())
    }

    /// Writes any message, through the function for its kind.
    pub(super) fn message(&mut self, message: &Message<'_>) -> Option<()> {
        let request = message.request();
        match *message {
            Message::Request(ref request) => self.request(request),
            Message::Reply { number, result } => self.reply(number, result),
            Message::PrePrepare {
                view,
                sequence,
                signature,
                prepared,
                ..
            } => self.pre_prepare((view, sequence), request, &signature.0, prepared.as_ref()),
            Message::Prepare {
                view,
                sequence,
                digest,
                vote,
            } => self.prepare((view, sequence), &digest, &vote.to_bytes()),
            Message::Commit {
                view,
                sequence,
                digest,
            } => self.commit((view, sequence), &digest),
            Message::Checkpoint(checkpoint, signature) => {
                self.checkpoint(&checkpoint, &signature.0)
            }
            Message::Stable(checkpoint, quorum) => self.stable(&checkpoint, quorum),
            Message::ViewChange(change) => self.change(kind::VIEW_CHANGE, &change),
            Message::Certificate {
                sequence, prepared, ..
            } => self.certificate(sequence, request, &prepared),
            Message::NewView(change) => self.change(kind::NEW_VIEW, &change),
            Message::Status(status) => self.status(&status),
            Message::Decided { sequence, .. } => self.decided(sequence, request),
            Message::Fetch { sequence, offset } => self.fetch(sequence, offset),
            Message::Part {
                sequence,
                offset,
                bytes,
            } => self.part(sequence, offset, bytes),
            Message::Evidence(evidence) => self.evidence(&evidence),
        }
    }

    pub(crate) fn request(&mut self, request: &Request<'_>) -> Option<()> {
        self.u8(kind::REQUEST)?;
        request.write(self)
    }

    pub(crate) fn reply(&mut self, number: u64, result: &[u8]) -> Option<()> {
        self.numbered(kind::REPLY, number)?;
        self.bytes(result)
    }

    pub(crate) fn pre_prepare(
        &mut self,
        (view, sequence): (View, Sequence),
        request: Option<&Request<'_>>,
        signature: &[u8; 64],
        prepared: Option<&Prepared<'_>>,
    ) -> Option<()> {
        self.u8(kind::PRE_PREPARE)?;
        self.view(view)?;
        self.u64(sequence)?;
        self.option(request, Request::write)?;
        self.array(signature)?;
        self.option(prepared, Prepared::write)
    }

    #[inline]
    pub(crate) fn prepare(
        &mut self,
        slot: (View, Sequence),
        digest: &Digest,
        vote: &RawVote,
    ) -> Option<()> {
        self.vote(kind::PREPARE, slot, digest)?;
        self.array(vote)
    }

    #[inline]
    pub(crate) fn commit(&mut self, slot: (View, Sequence), digest: &Digest) -> Option<()> {
        self.vote(kind::COMMIT, slot, digest)
    }

    pub(crate) fn checkpoint(
        &mut self,
        checkpoint: &Checkpoint,
        signature: &[u8; 64],
    ) -> Option<()> {
        self.u8(kind::CHECKPOINT)?;
        checkpoint.write(self)?;
        self.array(signature)
    }

    pub(crate) fn stable(&mut self, checkpoint: &Checkpoint, quorum: Quorum<'_>) -> Option<()> {
        self.u8(kind::STABLE)?;
        checkpoint.write(self)?;
        quorum.write(self)
    }

    /// Writes a view change, sent alone or as part of a new view.
    pub(crate) fn change(&mut self, kind: u8, change: &ViewChange<'_>) -> Option<()> {
        self.u8(kind)?;
        change.write(self)
    }

    pub(crate) fn certificate(
        &mut self,
        sequence: Sequence,
        request: Option<&Request<'_>>,
        prepared: &Prepared<'_>,
    ) -> Option<()> {
        self.numbered(kind::CERTIFICATE, sequence)?;
        self.option(request, Request::write)?;
        prepared.write(self)
    }

    pub(crate) fn status(&mut self, status: &Status) -> Option<()> {
        self.u8(kind::STATUS)?;
        self.view(status.view)?;
        self.flag(status.is_established)?;
        self.flag(status.is_question)?;
        for number in [
            status.stable,
            status.decided,
            status.accepted,
            status.prepared,
            status.committed,
        ] {
            self.u64(number)?;
        }
        self.u16(status.liars)
    }

    pub(crate) fn decided(
        &mut self,
        sequence: Sequence,
        request: Option<&Request<'_>>,
    ) -> Option<()> {
        self.numbered(kind::DECIDED, sequence)?;
        self.option(request, Request::write)
    }

    pub(crate) fn fetch(&mut self, sequence: Sequence, offset: u64) -> Option<()> {
        self.numbered(kind::FETCH, sequence)?;
        self.u64(offset)
    }

    pub(crate) fn part(&mut self, sequence: Sequence, offset: u64, bytes: &[u8]) -> Option<()> {
        self.numbered(kind::PART, sequence)?;
        self.u64(offset)?;
        self.bytes(bytes)
    }

    pub(crate) fn evidence(&mut self, evidence: &Evidence) -> Option<()> {
        self.u8(kind::EVIDENCE)?;
        evidence.write(self)
    }

    /// Writes the kind, and the number with which the message begins.
    fn numbered(&mut self, kind: u8, number: u64) -> Option<()> {
        self.u8(kind)?;
        self.u64(number)
    }

    /// Writes the fields that prepares and commits share. Most frames are votes, so this checks for
    /// room only once.
    #[inline]
    fn vote(
        &mut self,
        kind: u8,
        (view, sequence): (View, Sequence),
        digest: &Digest,
    ) -> Option<()> {
        let mut out = Writer::new(self.room::<{ 1 + SLOT_BYTES }>()?);
        out.u8(kind)?;
        out.view(view)?;
        out.u64(sequence)?;
        out.array(&digest.0)
    }
}
