//! The encoding of the frames between members. In the layout, the kinds are hexadecimal, and the
//! other numbers are sizes in bytes. Integers are little endian. An *epoch* is a period of fixed
//! membership.
//!
//! ```text
//! kind 1 | group 8 | the sender's incarnation 4 | its epoch 2 | its commit index 8 | body
//! f0 Multi          a frame of `paxos_core::multi` for that epoch
//! f1 Status         term 4 | flags 1 | your incarnation 4 | stored 8 | stored epoch 2
//!                   | your stored 8 | held 8 | version 1 | members 1 | frame 4 | payload 4
//!                   | term at the commit index 4
//! f2 CatchUpRequest after 8 | room 4 | snapshot 24 | stored 8
//! f3 Entries        after 8 | entries, as `raft_core::Entries` encodes them
//! f4 Chunk          snapshot 24 | offset 8 | length 2 | configuration | data
//! snapshot:         index 8 | term 4 | size 8 | checksum 4
//! ```
//!
//! The driver's own messages begin with a byte below 16, and Raft's frames have their version in
//! the high half of the first byte. Frames of an unknown kind are dropped. Extra bytes after a
//! `Status` or a `CatchUpRequest` are ignored.

use paxos_core::multi::{self, Slot};
use raft_core::{EntryId, GroupId, Incarnation, LogIndex, Snapshot, Term};

/// The highest index that is decoded. No log gets near it, and refusing higher indexes keeps sums
/// of indexes from overflowing.
pub(crate) const INDEX_MAX: LogIndex = LogIndex::new((1 << 62) - 1);
/// The length of the fields before a frame's body.
pub(crate) const HEADER_BYTES: usize = 23;
/// The length of a chunk's frame before its configuration: the header, the snapshot (24 bytes), the
/// offset (8) and the configuration's length (2).
pub(crate) const CHUNK_HEADER_BYTES: usize = HEADER_BYTES + 34;
/// The most that a frame adds to one command: the header, the fields of a promise (33 bytes) and of
/// one vote in it (9), the value's length (4) and the term (4).
pub(crate) const COMMAND_OVERHEAD_BYTES: usize = HEADER_BYTES + 33 + 9 + 4 + 4;

/// Whether a server may send this frame ahead of queued frames that carry values. A status stays in
/// order, so that its commit index covers only entries that have arrived or are lost.
pub(crate) fn may_overtake(frame: &[u8]) -> bool {
    match frame {
        // Multi-Paxos decides for its own frames. Of the others, only a `CatchUpRequest` may
        // overtake.
        [0xf0, ..] => frame.get(HEADER_BYTES..).is_some_and(multi::may_overtake),
        [kind, ..] => *kind == 0xf2,
        [] => false,
    }
}

/// Copies as many bytes as both slices have. Unlike `copy_from_slice`, it cannot panic.
pub(crate) fn copy(to: &mut [u8], from: &[u8]) {
    to.iter_mut().zip(from).for_each(|(to, from)| *to = *from);
}

/// Decodes fields from the front of a slice. Each method returns `None` if too few bytes are left.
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

    /// Reads a log index. Also returns `None` for an index above [`INDEX_MAX`].
    pub(crate) fn index(&mut self) -> Option<LogIndex> {
        self.u64()
            .map(LogIndex::new)
            .filter(|index| *index <= INDEX_MAX)
    }

    pub(crate) fn snapshot(&mut self) -> Option<Snapshot> {
        Some(Snapshot {
            last: EntryId::new(self.index()?, Term::new(self.u32()?)),
            size: self.u64()?,
            checksum: self.u32()?,
        })
    }
}

/// Appends fields to a buffer. An overflow is reported only at the end, by `finish`.
pub(crate) struct Writer<'a> {
    buffer: &'a mut [u8],
    /// The number of bytes appended so far, including those that did not fit.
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

    pub(crate) fn snapshot(&mut self, snapshot: &Snapshot) -> &mut Self {
        self.index(snapshot.last.index)
            .put(snapshot.last.term.value().to_le_bytes())
            .put(snapshot.size.to_le_bytes())
            .put(snapshot.checksum.to_le_bytes())
    }

    /// The number of bytes written, or `None` if they did not fit.
    pub(crate) fn finish(&self) -> Option<usize> {
        (self.len <= self.buffer.len()).then_some(self.len)
    }
}

/// The start of every frame. It describes the sender.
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
    /// The highest version of the application's commands that the member can apply.
    pub(crate) version: u8,
    /// The most members that its configuration can hold.
    pub(crate) members: u8,
    /// The longest frame that it accepts.
    pub(crate) frame_bytes: u32,
    /// The longest command that it can store.
    pub(crate) payload_bytes: u32,
}

/// The heartbeat that each member sends to every other member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Status {
    /// The highest term that the sender knows.
    pub(crate) term: Term,
    /// The sender is the leader of `term`.
    pub(crate) leads: bool,
    /// The sender knows a leader, and so would not help to elect another.
    pub(crate) has_leader: bool,
    /// The sender has not yet seen a majority of the new voters store the latest membership change.
    pub(crate) is_joint: bool,
    /// The sender has a status of the receiver, and has heard from it recently.
    pub(crate) hears_you: bool,
    /// This status answers a non-member, and must not be answered in turn.
    pub(crate) is_answer: bool,
    /// The sender is transferring its leadership to the receiver, which should campaign now.
    pub(crate) is_successor: bool,
    /// The receiver's incarnation in the sender's configuration, if it is a member there.
    pub(crate) your_incarnation: Option<Incarnation>,
    /// The end of the committed log on the sender's disk, and the epoch there.
    pub(crate) stored: LogIndex,
    pub(crate) stored_epoch: u16,
    /// The highest `stored` that the receiver has reported, so that it can detect a loss of its
    /// storage. [`INDEX_MAX`] tells it to stop.
    pub(crate) your_stored: LogIndex,
    /// Set by a leader: the receiver has acknowledged the slots before this one.
    pub(crate) held: Option<Slot>,
    pub(crate) capacity: Capacity,
    /// The term of the last entry in the sender's committed log.
    pub(crate) commit_term: Term,
}

/// A request for the committed log, which also acknowledges the chunks of a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CatchUpRequest {
    /// The end of the requester's committed log.
    pub(crate) after: LogIndex,
    /// The most bytes of entries that the requester can take.
    pub(crate) room: u32,
    /// The snapshot that the requester is receiving, and how many of its bytes it has stored.
    pub(crate) snapshot: Snapshot,
    pub(crate) stored: u64,
}

impl CatchUpRequest {
    /// The bytes of this snapshot that the requester has stored.
    pub(crate) fn stored_of(&self, snapshot: &Snapshot) -> u64 {
        if self.snapshot == *snapshot {
            self.stored
        } else {
            0
        }
    }
}

/// A part of a snapshot. `configuration` is the encoded configuration at that snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Chunk<'a> {
    pub(crate) snapshot: Snapshot,
    pub(crate) offset: u64,
    pub(crate) configuration: &'a [u8],
    pub(crate) data: &'a [u8],
}

/// The part of a frame that follows the header.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Body<'a> {
    /// A frame of `paxos_core::multi`.
    Multi(&'a [u8]),
    Status(Status),
    CatchUpRequest(CatchUpRequest),
    /// Committed entries, and the index that precedes them.
    Entries(LogIndex, &'a [u8]),
    Chunk(Chunk<'a>),
}

/// Decodes a frame. Returns `None` if it is malformed, or of an unknown kind.
pub(crate) fn decode(frame: &[u8]) -> Option<(Header, Body<'_>)> {
    let mut reader = Reader(frame);
    let kind = reader.u8()?;
    let header = Header {
        group: GroupId::new(reader.u64()?),
        incarnation: Incarnation::new(reader.u32()?),
        epoch: reader.u16()?,
        commit: reader.index()?,
    };

    let body = match kind {
        0xf0 => Body::Multi(reader.0),
        0xf1 => {
            let term = Term::new(reader.u32()?);
            let flags = reader.u8()?;
            // `encode` lists the flags in the order of their bits.
            let has = |bit: u8| flags >> bit & 1 == 1;
            // The fields are read in the order in which they are written here. `then_some` is
            // eager, so an absent field's bytes are consumed too.
            Body::Status(Status {
                term,
                leads: has(0),
                has_leader: has(7),
                is_joint: has(1),
                hears_you: has(2),
                is_answer: has(3),
                is_successor: has(4),
                your_incarnation: has(5).then_some(Incarnation::new(reader.u32()?)),
                stored: reader.index()?,
                stored_epoch: reader.u16()?,
                your_stored: reader.index()?,
                held: has(6).then_some(Slot::new(reader.u64()?)),
                capacity: Capacity {
                    version: reader.u8()?,
                    members: reader.u8()?,
                    frame_bytes: reader.u32()?,
                    payload_bytes: reader.u32()?,
                },
                commit_term: Term::new(reader.u32()?),
            })
        }
        0xf2 => Body::CatchUpRequest(CatchUpRequest {
            after: reader.index()?,
            room: reader.u32()?,
            snapshot: reader.snapshot()?,
            stored: reader.u64()?,
        }),
        0xf3 => Body::Entries(reader.index()?, reader.0),
        0xf4 => {
            let snapshot = reader.snapshot()?;
            let offset = reader.u64()?;
            let len = reader.u16()?;
            Body::Chunk(Chunk {
                snapshot,
                offset,
                configuration: reader.bytes(len.into())?,
                data: reader.0,
            })
        }
        _ => return None,
    };
    Some((header, body))
}

/// Writes a frame to the front of `buffer`. Returns its length, or `None` if it does not fit.
pub(crate) fn encode(header: Header, body: Body<'_>, buffer: &mut [u8]) -> Option<usize> {
    let kind = match body {
        Body::Multi(_) => 0xf0,
        Body::Status(_) => 0xf1,
        Body::CatchUpRequest(_) => 0xf2,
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
        Body::Status(status) => {
            // The first flag is bit 0.
            let flags = [
                status.leads,
                status.is_joint,
                status.hears_you,
                status.is_answer,
                status.is_successor,
                status.your_incarnation.is_some(),
                status.held.is_some(),
                status.has_leader,
            ];
            let flags: u8 = flags
                .iter()
                .rfold(0, |all, flag| all << 1 | u8::from(*flag));
            out.put(status.term.value().to_le_bytes())
                .put([flags])
                .put(
                    status
                        .your_incarnation
                        .map_or(0, Incarnation::value)
                        .to_le_bytes(),
                )
                .index(status.stored)
                .put(status.stored_epoch.to_le_bytes())
                .index(status.your_stored)
                .put(status.held.map_or(0, Slot::number).to_le_bytes())
                .put([status.capacity.version, status.capacity.members])
                .put(status.capacity.frame_bytes.to_le_bytes())
                .put(status.capacity.payload_bytes.to_le_bytes())
                .put(status.commit_term.value().to_le_bytes())
        }
        Body::CatchUpRequest(request) => out
            .index(request.after)
            .put(request.room.to_le_bytes())
            .snapshot(&request.snapshot)
            .put(request.stored.to_le_bytes()),
        Body::Entries(after, entries) => out.index(after).put(entries),
        Body::Chunk(chunk) => out
            .snapshot(&chunk.snapshot)
            .put(chunk.offset.to_le_bytes())
            .put(u16::try_from(chunk.configuration.len()).ok()?.to_le_bytes())
            .put(chunk.configuration)
            .put(chunk.data),
    }
    .finish()
}
