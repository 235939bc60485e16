//! Frames: the sender, the receiver, a message, and a tag over all three. Each frame has exactly
//! one encoding.
//!
//! The *tag* is a MAC under the key that the two parties share. It authenticates the sender, so the
//! transport need not. `docs/WIRE.md` of the repository lists the fields.

mod write;

use core::fmt;

use crate::bytes::{Reader, Writer};
use crate::{
    Checkpoint, Digest, Evidence, Group, Keys, Message, Party, Prepared, Quorum, Request,
    Signature, Status, Tag, ViewChange, Vote,
};

/// The bit that marks an encoded party as a client.
const CLIENT: u16 = 1 << 15;
/// The bytes that a frame adds to the fields of its message: two parties, the kind and the tag.
pub(crate) const ENVELOPE_BYTES: usize = 2 + 2 + 1 + 16;
/// The size of the fields with which a prepare and a commit begin: the view, the sequence number
/// and the digest.
const SLOT_BYTES: usize = 4 + 8 + 32;
/// The size of a request without its command: the client, the number, the command's length and the
/// signature.
pub(crate) const REQUEST_BYTES: usize = 2 + 8 + 2 + 64;
/// The size of a snapshot chunk's frame, excluding its contents: the envelope, the sequence number,
/// the offset and the length.
pub(crate) const PART_BYTES: usize = ENVELOPE_BYTES + 8 + 8 + 2;

/// A decoded frame that has not been verified yet.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Frame<'a> {
    from: Party,
    to: Party,
    message: Message<'a>,
    /// The bytes that the tag covers: the whole frame before the tag.
    tagged: &'a [u8],
    tag: &'a [u8; 16],
}

impl<'a> Frame<'a> {
    /// Reads a frame.
    ///
    /// # Errors
    ///
    /// [`Refusal::Malformed`] if the bytes are not exactly one frame.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, Refusal> {
        let mut frame = Frame::blank();
        frame.read(bytes).ok_or(Refusal::Malformed)?;
        Ok(frame)
    }

    /// A placeholder for `read` to overwrite.
    #[inline]
    pub(crate) const fn blank() -> Self {
        Frame {
            from: Party::Member(0),
            to: Party::Member(0),
            message: Message::Fetch {
                sequence: 0,
                offset: 0,
            },
            tagged: &[],
            tag: &[0; 16],
        }
    }

    /// Decodes `bytes` into this frame, and returns `None` if they are malformed. A `Frame` is as
    /// large as the longest message, so moving it would cost more than decoding a vote.
    #[inline]
    pub(crate) fn read(&mut self, bytes: &'a [u8]) -> Option<()> {
        (self.tagged, self.tag) = bytes.split_last_chunk()?;
        let mut rest = Reader(self.tagged);
        // Two bytes each for the sender and the receiver, and then the kind of the message.
        let [a, b, c, d, kind] = *rest.array()?;
        (self.from, self.to) = (read_party([a, b])?, read_party([c, d])?);
        read_message(kind, rest, &mut self.message)
    }

    /// Writes a frame with the keys of its sender; `None` if it does not fit.
    pub fn encode<'b>(
        group: Group,
        keys: &impl Keys,
        (from, to): (Party, Party),
        message: &Message<'_>,
        buffer: &'b mut [u8],
    ) -> Option<&'b [u8]> {
        let mut out = Writer::begin(from, to, buffer)?;
        out.message(message)?;
        out.seal(&group, keys, to)
    }

    /// The claimed sender.
    #[must_use]
    pub const fn sender(&self) -> Party {
        self.from
    }

    /// The intended receiver.
    #[must_use]
    pub const fn receiver(&self) -> Party {
        self.to
    }

    /// The decoded message, which is not authenticated yet.
    #[must_use]
    pub const fn message(&self) -> &Message<'a> {
        &self.message
    }

    /// Checks the tag with the keys of the receiver.
    pub(crate) fn authenticate(&self, group: &Group, keys: &impl Keys) -> Result<(), Refusal> {
        let tag = keys.tag(self.from, &[group.name(), self.tagged]);
        tag.matches(Tag(*self.tag))
            .then_some(())
            .ok_or(Refusal::WrongTag)
    }
}

/// Why a frame was refused. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Refusal {
    /// The bytes are not a frame of this protocol.
    Malformed,
    /// The sender is a non-member, or the frame is for another receiver. Check the addresses.
    #[doc(alias = "non-member")]
    Stranger,
    /// The frame does not fit the capacities of this replica. All members need the same `W`, `C`
    /// and `B`. Or it proposes a batch, and [`Batching`](crate::Batching) is off here.
    Capacity,
    /// The tag is wrong: the frame was changed, or is forged, or the two parties have different
    /// keys or groups.
    WrongTag,
    /// The tag is valid but a signature is not: this sender is Byzantine, or a public key is wrong.
    WrongSignature(Party),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Malformed => "the bytes are not a frame of this protocol",
            Self::Stranger => "the frame is from an unknown sender or for another receiver",
            Self::Capacity => "the frame does not fit: all members need the same W, C and B",
            Self::WrongTag => "the tag is wrong: the frame is forged, or keys or groups differ",
            Self::WrongSignature(_) => {
                "a signature is wrong: the sender is Byzantine, or a key is wrong"
            }
        })
    }
}

impl core::error::Error for Refusal {}

/// The message type byte.
pub(crate) mod kind {
    pub(crate) const REQUEST: u8 = 1;
    pub(crate) const REPLY: u8 = 2;
    pub(crate) const PRE_PREPARE: u8 = 3;
    pub(crate) const PREPARE: u8 = 4;
    pub(crate) const COMMIT: u8 = 5;
    pub(crate) const CHECKPOINT: u8 = 6;
    pub(crate) const STABLE: u8 = 7;
    pub(crate) const VIEW_CHANGE: u8 = 8;
    pub(crate) const CERTIFICATE: u8 = 9;
    pub(crate) const NEW_VIEW: u8 = 10;
    pub(crate) const STATUS: u8 = 11;
    pub(crate) const DECIDED: u8 = 12;
    pub(crate) const FETCH: u8 = 13;
    pub(crate) const PART: u8 = 14;
    pub(crate) const EVIDENCE: u8 = 15;
}

/// Decodes a party: a member below 256, or a client with the `CLIENT` bit set.
fn read_party(bytes: [u8; 2]) -> Option<Party> {
    match bytes {
        [member, 0] => Some(Party::Member(member)),
        _ => u16::from_le_bytes(bytes)
            .checked_sub(CLIENT)
            .map(Party::Client),
    }
}

/// Decodes a message that must fill the rest of the frame. Most frames are votes, so they have a
/// fast path.
#[inline]
fn read_message<'a>(kind: u8, mut from: Reader<'a>, into: &mut Message<'a>) -> Option<()> {
    if kind != kind::PREPARE && kind != kind::COMMIT {
        return read_other(kind, from, into);
    }

    let mut slot = Reader(from.array::<SLOT_BYTES>()?);
    let view = slot.view()?;
    let sequence = slot.sequence()?;
    let digest = Digest(*slot.array()?);
    if kind == kind::COMMIT {
        *into = Message::Commit {
            view,
            sequence,
            digest,
        };
    } else {
        let vote = Vote::from_bytes(from.array()?);
        *into = Message::Prepare {
            view,
            sequence,
            digest,
            vote,
        };
    }
    from.0.is_empty().then_some(())
}

/// Decodes any message but a prepare or a commit.
#[inline(never)]
fn read_other<'a>(kind: u8, mut from: Reader<'a>, into: &mut Message<'a>) -> Option<()> {
    let from = &mut from;
    match kind {
        kind::REQUEST => *into = Message::Request(Request::read(from)?),
        kind::REPLY => {
            *into = Message::Reply {
                number: from.u64()?,
                result: from.bytes()?,
            }
        }
        kind::PRE_PREPARE => {
            *into = Message::PrePrepare {
                view: from.view()?,
                sequence: from.sequence()?,
                request: from.option(Request::read)?,
                signature: Signature(*from.array()?),
                prepared: from.option(Prepared::read)?,
            };
        }
        kind::CHECKPOINT => {
            *into = Message::Checkpoint(Checkpoint::read(from)?, Signature(*from.array()?))
        }
        kind::STABLE => *into = Message::Stable(Checkpoint::read(from)?, Quorum::read(from)?),
        kind::VIEW_CHANGE => *into = Message::ViewChange(ViewChange::read(from)?),
        kind::CERTIFICATE => {
            *into = Message::Certificate {
                sequence: from.sequence()?,
                request: from.option(Request::read)?,
                prepared: Prepared::read(from)?,
            };
        }
        kind::NEW_VIEW => *into = Message::NewView(ViewChange::read(from)?),
        kind::STATUS => *into = Message::Status(read_status(from)?),
        kind::DECIDED => {
            *into = Message::Decided {
                sequence: from.sequence()?,
                request: from.option(Request::read)?,
            }
        }
        kind::FETCH => {
            *into = Message::Fetch {
                sequence: from.sequence()?,
                offset: from.u64()?,
            }
        }
        kind::PART => {
            *into = Message::Part {
                sequence: from.sequence()?,
                offset: from.u64()?,
                bytes: from.bytes()?,
            }
        }
        kind::EVIDENCE => *into = Message::Evidence(Evidence::read(from)?),
        _ => return None,
    }
    from.0.is_empty().then_some(())
}

fn read_status(from: &mut Reader<'_>) -> Option<Status> {
    Some(Status {
        view: from.view()?,
        is_established: from.flag()?,
        is_question: from.flag()?,
        stable: from.sequence()?,
        decided: from.sequence()?,
        accepted: from.u64()?,
        prepared: from.u64()?,
        committed: from.u64()?,
        liars: from.u16()?,
    })
}
