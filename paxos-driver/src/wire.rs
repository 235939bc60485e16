//! The frames between members. Numbers are little endian.
//!
//! ```text
//! kind 1 | group 8 | the sender's incarnation 4 | its epoch 2 | its commit index 8 | body
//! f0 Multi     a frame of `paxos_core::multi` for that epoch
//! f1 Status    term 4 | flags 1 | seat 4 | stored 8 | stored epoch 2 | your stored 8 | held 8
//!              | version 1 | members 1 | frame 4 | payload 4 | term at the commit index 4
//! f2 Want      after 8 | room 4 | snapshot 24 | stored 8
//! f3 Entries   after 8 | entries, as `raft_core::Entries` encodes them
//! f4 Chunk     snapshot 24 | offset 8 | length 2 | configuration | data
//! snapshot:    index 8 | term 4 | size 8 | checksum 4
//! ```
//!
//! The driver's own messages begin with a byte below 16, and Raft's frames with their version in the
//! high half of it. Unknown kinds are dropped, and so are bytes after a status or a request.

use paxos_core::multi::{self, Slot};
use raft_core::{EntryId, GroupId, Incarnation, LogIndex, Snapshot, Term};

/// No log gets near it, and refusing higher indexes keeps all sums exact.
pub(crate) const INDEX_MAX: LogIndex = LogIndex::new((1 << 62) - 1);
pub(crate) const HEADER_BYTES: usize = 23;
/// The length of a chunk's header, without the configuration.
pub(crate) const CHUNK_HEADER_BYTES: usize = HEADER_BYTES + 34;
/// The most that a frame adds to one command: a promise, a vote, a length and a term.
pub(crate) const COMMAND_OVERHEAD_BYTES: usize = HEADER_BYTES + 33 + 9 + 4 + 4;

/// Whether a server lets this frame overtake those with values. A status stays in order, so that its
/// commit index names only entries that have arrived or are lost.
pub(crate) fn may_overtake(frame: &[u8]) -> bool {
    match frame {
        [0xf0, ..] => (frame.get(HEADER_BYTES..)).is_some_and(multi::may_overtake),
        [kind, ..] => *kind == 0xf2,
        [] => false,
    }
}

/// `copy_from_slice` without its panic.
pub(crate) fn copy(to: &mut [u8], from: &[u8]) {
    to.iter_mut().zip(from).for_each(|(to, from)| *to = *from);
}

/// Takes fields from the front.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn bytes(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    fn array<const L: usize>(&mut self) -> Option<[u8; L]> {
        self.bytes(L)?.try_into().ok()
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.array().map(u8::from_le_bytes)
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    pub(crate) fn index(&mut self) -> Option<LogIndex> {
        self.u64().map(LogIndex::new).filter(|it| *it <= INDEX_MAX)
    }

    pub(crate) fn snapshot(&mut self) -> Option<Snapshot> {
        Some(Snapshot {
            last: EntryId::new(self.index()?, Term::new(self.u32()?)),
            size: self.u64()?,
            checksum: self.u32()?,
        })
    }
}

/// Appends fields to a buffer.
pub(crate) struct Writer<'a> {
    buffer: &'a mut [u8],
    /// It may pass the end of the buffer.
    len: usize,
}

impl<'a> Writer<'a> {
    pub(crate) const fn new(buffer: &'a mut [u8]) -> Self {
        Writer { buffer, len: 0 }
    }

    pub(crate) fn put(&mut self, bytes: impl AsRef<[u8]>) -> &mut Self {
        self.put_slice(bytes.as_ref());
        self
    }

    fn put_slice(&mut self, bytes: &[u8]) {
        copy(self.buffer.get_mut(self.len..).unwrap_or_default(), bytes);
        self.len = self.len.saturating_add(bytes.len());
    }

    pub(crate) fn index(&mut self, index: LogIndex) -> &mut Self {
        self.put(index.value().to_le_bytes())
    }

    pub(crate) fn snapshot(&mut self, name: &Snapshot) -> &mut Self {
        self.index(name.last.index)
            .put(name.last.term.value().to_le_bytes())
            .put(name.size.to_le_bytes())
            .put(name.checksum.to_le_bytes())
    }

    /// How much was written, unless it did not fit.
    pub(crate) fn finish(&self) -> Option<usize> {
        (self.len <= self.buffer.len()).then_some(self.len)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(crate) group: GroupId,
    pub(crate) incarnation: Incarnation,
    pub(crate) epoch: u16,
    pub(crate) commit: LogIndex,
}

/// The version and the size limits that a member supports.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    pub(crate) version: u8,
    pub(crate) members: u8,
    pub(crate) frame_bytes: u32,
    pub(crate) payload_bytes: u32,
}

/// The heartbeat that each member sends to every other member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Status {
    pub(crate) term: Term,
    /// The sender leads in that term.
    pub(crate) leads: bool,
    /// It knows a leader, and so would not help another member to lead.
    pub(crate) has_leader: bool,
    pub(crate) is_joint: bool,
    /// A status of the receiver has arrived lately.
    pub(crate) hears_you: bool,
    /// It answers a non-member, and must not be answered.
    pub(crate) is_answer: bool,
    /// The receiver is to campaign.
    pub(crate) is_successor: bool,
    /// The incarnation with which the receiver is a member.
    pub(crate) seat: Option<Incarnation>,
    /// The end of the committed log on the sender's disk, and the epoch there.
    pub(crate) stored: LogIndex,
    pub(crate) stored_epoch: u16,
    /// The highest `stored` that the receiver has reported, or [`INDEX_MAX`] if it is to stop.
    pub(crate) your_stored: LogIndex,
    /// Set by a leader: the receiver has acknowledged the slots before this one.
    pub(crate) held: Option<Slot>,
    pub(crate) capacity: Capacity,
    /// The term of the last entry in the sender's committed log.
    pub(crate) commit_term: Term,
}

/// A request for the committed log, which also acknowledges the chunks of a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Want {
    pub(crate) after: LogIndex,
    pub(crate) room: u32,
    pub(crate) snapshot: Snapshot,
    pub(crate) stored: u64,
}

impl Want {
    /// The bytes of this snapshot that the requester has stored.
    pub(crate) fn stored_of(&self, name: &Snapshot) -> u64 {
        if self.snapshot == *name {
            self.stored
        } else {
            0
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Chunk<'a> {
    pub(crate) snapshot: Snapshot,
    pub(crate) offset: u64,
    pub(crate) configuration: &'a [u8],
    pub(crate) data: &'a [u8],
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Body<'a> {
    Multi(&'a [u8]),
    Status(Status),
    Want(Want),
    Entries(LogIndex, &'a [u8]),
    Chunk(Chunk<'a>),
}

pub(crate) fn decode(frame: &[u8]) -> Option<(Header, Body<'_>)> {
    let mut from = Reader(frame);
    let kind = from.u8()?;
    let header = Header {
        group: GroupId::new(from.u64()?),
        incarnation: Incarnation::new(from.u32()?),
        epoch: from.u16()?,
        commit: from.index()?,
    };
    let body = match kind {
        0xf0 => Body::Multi(from.0),
        0xf1 => {
            let (term, flags) = (Term::new(from.u32()?), from.u8()?);
            let has = |bit: u8| flags >> bit & 1 == 1;
            Body::Status(Status {
                term,
                leads: has(0),
                has_leader: has(7),
                is_joint: has(1),
                hears_you: has(2),
                is_answer: has(3),
                is_successor: has(4),
                seat: has(5).then_some(Incarnation::new(from.u32()?)),
                stored: from.index()?,
                stored_epoch: from.u16()?,
                your_stored: from.index()?,
                held: has(6).then_some(Slot::new(from.u64()?)),
                capacity: Capacity {
                    version: from.u8()?,
                    members: from.u8()?,
                    frame_bytes: from.u32()?,
                    payload_bytes: from.u32()?,
                },
                commit_term: Term::new(from.u32()?),
            })
        }
        0xf2 => Body::Want(Want {
            after: from.index()?,
            room: from.u32()?,
            snapshot: from.snapshot()?,
            stored: from.u64()?,
        }),
        0xf3 => Body::Entries(from.index()?, from.0),
        0xf4 => {
            let (snapshot, offset, len) = (from.snapshot()?, from.u64()?, from.u16()?);
            Body::Chunk(Chunk {
                snapshot,
                offset,
                configuration: from.bytes(len.into())?,
                data: from.0,
            })
        }
        _ => return None,
    };
    Some((header, body))
}

/// Returns the length of the frame, unless it does not fit.
pub(crate) fn encode(header: Header, body: Body<'_>, buffer: &mut [u8]) -> Option<usize> {
    let kind = match body {
        Body::Multi(_) => 0xf0,
        Body::Status(_) => 0xf1,
        Body::Want(_) => 0xf2,
        Body::Entries(..) => 0xf3,
        Body::Chunk(_) => 0xf4,
    };
    let mut out = Writer::new(buffer);
    out.put([kind])
        .put(header.group.value().to_le_bytes())
        .put(header.incarnation.value().to_le_bytes())
        .put(header.epoch.to_le_bytes())
        .index(header.commit);
    match body {
        Body::Multi(frame) => out.put(frame),
        Body::Status(it) => {
            let flags = [
                it.leads,
                it.is_joint,
                it.hears_you,
                it.is_answer,
                it.is_successor,
                it.seat.is_some(),
                it.held.is_some(),
                it.has_leader,
            ];
            out.put(it.term.value().to_le_bytes())
                .put([flags
                    .iter()
                    .rfold(0, |all, flag| all << 1 | u8::from(*flag))])
                .put(it.seat.map_or(0, Incarnation::value).to_le_bytes())
                .index(it.stored)
                .put(it.stored_epoch.to_le_bytes())
                .index(it.your_stored)
                .put(it.held.map_or(0, Slot::number).to_le_bytes())
                .put([it.capacity.version, it.capacity.members])
                .put(it.capacity.frame_bytes.to_le_bytes())
                .put(it.capacity.payload_bytes.to_le_bytes())
                .put(it.commit_term.value().to_le_bytes())
        }
        Body::Want(it) => (out.index(it.after).put(it.room.to_le_bytes()))
            .snapshot(&it.snapshot)
            .put(it.stored.to_le_bytes()),
        Body::Entries(after, entries) => out.index(after).put(entries),
        Body::Chunk(it) => (out.snapshot(&it.snapshot).put(it.offset.to_le_bytes()))
            .put(u16::try_from(it.configuration.len()).ok()?.to_le_bytes())
            .put(it.configuration)
            .put(it.data),
    }
    .finish()
}
