//! Frames: the sender, the receiver, a message, and a tag over all three. Each frame has exactly one encoding.
//!
//! The tag proves the sender, so the transport need not. `docs/WIRE.md` of the repository lists the fields.

use core::fmt;

use crate::bytes::{Reader, Writer};
use crate::{
    Checkpoint, Digest, Evidence, Group, Keys, Message, Party, Prepared, Quorum, Request,
    Signature, Status, Tag, ViewChange, Vote,
};

/// Marks a party as a client.
const CLIENT: u16 = 1 << 15;
/// What a frame adds to the fields of its message: two parties, the kind and the tag.
pub(crate) const ENVELOPE_BYTES: usize = 2 + 2 + 1 + 16;
/// A request without its command.
pub(crate) const REQUEST_BYTES: usize = 2 + 8 + 2 + 64;
/// A frame with a part, without the part.
pub(crate) const PART_BYTES: usize = ENVELOPE_BYTES + 8 + 8 + 2;

/// A frame that was read. Nothing in it has been checked yet.
#[derive(Clone, Copy, Debug)]
pub struct Frame<'a> {
    from: Party,
    to: Party,
    message: Message<'a>,
    tagged: &'a [u8],
    tag: &'a [u8; 16],
}

impl<'a> Frame<'a> {
    /// Reads a frame.
    ///
    /// # Errors
    ///
    /// [`Refusal::Malformed`] if these bytes are anything else.
    #[inline]
    pub fn decode(bytes: &'a [u8]) -> Result<Self, Refusal> {
        let read = || {
            let (tagged, tag) = bytes.split_last_chunk()?;
            let mut rest = Reader(tagged);
            let (from, to) = (read_party(&mut rest)?, read_party(&mut rest)?);
            let message = read_message(&mut rest)?;
            rest.0.is_empty().then_some(Frame {
                from,
                to,
                message,
                tagged,
                tag,
            })
        };
        read().ok_or(Refusal::Malformed)
    }

    /// Writes a frame with the keys of its sender; `None` if it does not fit.
    pub fn encode<'b>(
        group: Group,
        keys: &impl Keys,
        (from, to): (Party, Party),
        message: &Message<'_>,
        buffer: &'b mut [u8],
    ) -> Option<&'b [u8]> {
        let mut out = Writer::new(buffer);
        write_party(from, &mut out)?;
        write_party(to, &mut out)?;
        write_message(message, &mut out)?;
        let tag = keys.tag(to, &[&group.to_bytes(), out.written()]);
        out.put(&tag.0)?;
        Some(out.finish())
    }

    /// The sender that it names.
    #[must_use]
    pub const fn sender(&self) -> Party {
        self.from
    }

    /// The receiver that it names.
    #[must_use]
    pub const fn receiver(&self) -> Party {
        self.to
    }

    /// What it says.
    #[must_use]
    pub const fn message(&self) -> &Message<'a> {
        &self.message
    }

    /// Checks the tag with the keys of the receiver.
    pub(crate) fn authenticate(&self, group: Group, keys: &impl Keys) -> Result<(), Refusal> {
        let tag = keys.tag(self.from, &[&group.to_bytes(), self.tagged]);
        tag.matches(Tag(*self.tag))
            .then_some(())
            .ok_or(Refusal::WrongTag)
    }
}

/// Why a frame was refused. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The bytes are no frame of this protocol.
    Malformed,
    /// The sender is not of this group, or the frame is for another receiver. Check the addresses.
    Stranger,
    /// The frame does not fit the capacities of this replica. All members need the same `W`, `C` and `B`.
    Capacity,
    /// The tag is wrong: the frame was changed, or is forged, or the two parties have different keys or groups.
    WrongTag,
    /// The tag is right and a signature is wrong: this sender lies, or a public key is wrong.
    WrongSignature(Party),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Malformed => "the bytes are no frame of this protocol",
            Self::Stranger => "the frame is from a stranger or for another receiver",
            Self::Capacity => "the frame does not fit: all members need the same W, C and B",
            Self::WrongTag => "the tag is wrong: the frame is forged, or keys or groups differ",
            Self::WrongSignature(_) => "a signature is wrong: the sender lies, or a key is wrong",
        })
    }
}

impl core::error::Error for Refusal {}

fn read_party(from: &mut Reader<'_>) -> Option<Party> {
    let number = from.u16()?;
    match number.checked_sub(CLIENT) {
        Some(client) => Some(Party::Client(client)),
        None => u8::try_from(number).ok().map(Party::Member),
    }
}

fn write_party(party: Party, out: &mut Writer<'_>) -> Option<()> {
    out.u16(match party {
        Party::Member(member) => u16::from(member),
        Party::Client(client) => client.checked_add(CLIENT)?,
    })
}

#[inline]
fn read_message<'a>(from: &mut Reader<'a>) -> Option<Message<'a>> {
    Some(match from.u8()? {
        1 => Message::Request(Request::read(from)?),
        2 => Message::Reply {
            number: from.u64()?,
            result: from.bytes()?,
        },
        3 => Message::PrePrepare {
            view: from.view()?,
            sequence: from.sequence()?,
            request: from.option(Request::read)?,
            signature: Signature(*from.array()?),
            prepared: from.option(Prepared::read)?,
        },
        4 => Message::Prepare {
            view: from.view()?,
            sequence: from.sequence()?,
            digest: Digest(*from.array()?),
            vote: Vote::from_bytes(from.array()?),
        },
        5 => Message::Commit {
            view: from.view()?,
            sequence: from.sequence()?,
            digest: Digest(*from.array()?),
        },
        6 => Message::Checkpoint(Checkpoint::read(from)?, Signature(*from.array()?)),
        7 => Message::Stable(Checkpoint::read(from)?, Quorum::read(from)?),
        8 => Message::ViewChange(ViewChange::read(from)?),
        9 => Message::Certificate {
            sequence: from.sequence()?,
            request: from.option(Request::read)?,
            prepared: Prepared::read(from)?,
        },
        10 => Message::NewView(ViewChange::read(from)?),
        11 => Message::Status(read_status(from)?),
        12 => Message::Decided {
            sequence: from.sequence()?,
            request: from.option(Request::read)?,
        },
        13 => Message::Fetch {
            sequence: from.sequence()?,
            offset: from.u64()?,
        },
        14 => Message::Part {
            sequence: from.sequence()?,
            offset: from.u64()?,
            bytes: from.bytes()?,
        },
        15 => Message::Evidence(Evidence::read(from)?),
        _ => return None,
    })
}

const fn kind(message: &Message<'_>) -> u8 {
    match message {
        Message::Request(_) => 1,
        Message::Reply { .. } => 2,
        Message::PrePrepare { .. } => 3,
        Message::Prepare { .. } => 4,
        Message::Commit { .. } => 5,
        Message::Checkpoint(..) => 6,
        Message::Stable(..) => 7,
        Message::ViewChange(_) => 8,
        Message::Certificate { .. } => 9,
        Message::NewView(_) => 10,
        Message::Status(_) => 11,
        Message::Decided { .. } => 12,
        Message::Fetch { .. } => 13,
        Message::Part { .. } => 14,
        Message::Evidence(_) => 15,
    }
}

fn write_message(message: &Message<'_>, out: &mut Writer<'_>) -> Option<()> {
    out.u8(kind(message))?;
    match message {
        Message::Request(request) => request.write(out),
        Message::Reply { number, result } => out.u64(*number).and(out.bytes(result)),
        Message::PrePrepare {
            view,
            sequence,
            request,
            signature,
            prepared,
        } => {
            out.view(*view).and(out.u64(*sequence))?;
            out.option(request.as_ref(), Request::write)?;
            out.put(&signature.0)?;
            out.option(prepared.as_ref(), Prepared::write)
        }
        Message::Prepare {
            view,
            sequence,
            digest,
            vote,
        } => {
            out.view(*view).and(out.u64(*sequence))?;
            out.put(&digest.0).and(out.put(&vote.to_bytes()))
        }
        Message::Commit {
            view,
            sequence,
            digest,
        } => {
            out.view(*view).and(out.u64(*sequence))?;
            out.put(&digest.0)
        }
        Message::Checkpoint(it, signature) => it.write(out).and(out.put(&signature.0)),
        Message::Stable(checkpoint, quorum) => checkpoint.write(out).and(quorum.write(out)),
        Message::ViewChange(change) | Message::NewView(change) => change.write(out),
        Message::Certificate {
            sequence,
            request,
            prepared,
        } => {
            out.u64(*sequence)?;
            out.option(request.as_ref(), Request::write)?;
            prepared.write(out)
        }
        Message::Status(status) => write_status(status, out),
        Message::Decided { sequence, request } => {
            out.u64(*sequence)?;
            out.option(request.as_ref(), Request::write)
        }
        Message::Fetch { sequence, offset } => out.u64(*sequence).and(out.u64(*offset)),
        Message::Part {
            sequence,
            offset,
            bytes,
        } => {
            out.u64(*sequence).and(out.u64(*offset))?;
            out.bytes(bytes)
        }
        Message::Evidence(evidence) => evidence.write(out),
    }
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

fn write_status(it: &Status, out: &mut Writer<'_>) -> Option<()> {
    out.view(it.view)?;
    out.flag(it.is_established)?;
    out.flag(it.is_question)?;
    for number in [
        it.stable,
        it.decided,
        it.accepted,
        it.prepared,
        it.committed,
    ] {
        out.u64(number)?;
    }
    out.u16(it.liars)
}
