//! The next outgoing message, which the driver takes as a value or as an encoded frame.
//!
//! A message is about 100 bytes, and returning it through several functions costs more than
//! deciding what to send. So it is built in place, through an `out` parameter.
//!
//! Vocabulary:
//!
//! - The *window* holds the uncompacted log, in the fixed-size buffer `memory`.
//! - A *slot* is a member's row in the member table.
//! - A *frame* is one encoded message.
//! - The *driver* is the code that runs a node and does its I/O.

use core::mem::replace;

use quorum::NodeId;

use super::{Hint, Node};
use crate::compiled;
use crate::configuration::configuration_bytes_max;
use crate::entry::Entries;
use crate::message::{Body, Chunk, ChunkData, Transmit};
use crate::slices::copy;
use crate::slot::Notice;
use crate::wire::{
    APPEND_HEADER_BYTES, CHUNK_HEADER_BYTES, EncodeError, FRAME_BYTES_MIN, encode_acknowledged,
    encode_handshake, encode_without_chunk_data,
};

/// The peers whose connections are writable now (not etcd's `Ready`, a batch of pending work).
///
/// For backpressure, a driver leaves out a member whose connection is busy. Its messages then wait
/// and are batched, while the others are served.
#[doc(alias("backpressure", "WritablePeers"))]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Ready<'a> {
    /// All members.
    All,
    /// Only these.
    Only(&'a [NodeId]),
    /// All but these.
    Except(&'a [NodeId]),
}

impl Ready<'_> {
    pub(crate) fn has(&self, node: NodeId) -> bool {
        match self {
            Ready::All => true,
            Ready::Only(nodes) => is_among(node, nodes),
            Ready::Except(nodes) => !is_among(node, nodes),
        }
    }
}

/// Not inlined, so that the search does not slow down drivers that always pass `Ready::All`.
#[inline(never)]
fn is_among(node: NodeId, nodes: &[NodeId]) -> bool {
    nodes.contains(&node)
}

/// A frame that is ready to be sent.
#[derive(PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "a frame that is not sent is lost, as in the network"]
pub struct Outgoing<'f> {
    /// The receiver.
    pub to: NodeId,
    /// The bytes to send: a prefix of the buffer that was passed in.
    pub bytes: &'f mut [u8],
}

/// The byte range of the node's latest [`snapshot`](crate::Raft::snapshot) that a frame carries.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Wanted {
    /// The offset in the snapshot, in bytes.
    pub offset: u64,
    /// The length in bytes. The data goes at the end of the frame.
    pub len: u32,
}

/// A frame that may still need snapshot data, see [`poll_draft`](crate::Raft::poll_draft).
///
/// Its bytes are available only through [`fill`](Draft::fill). A driver with the snapshot in memory
/// passes it to every draft. A driver with the snapshot in a file first reads the
/// [wanted](Draft::wanted) range.
#[derive(PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "fill it, then send the frame"]
pub struct Draft<'f> {
    pub(crate) frame: Outgoing<'f>,
    /// The range of the snapshot that must still be copied to the end of the frame.
    pub(crate) wanted: Option<Wanted>,
}

impl<'f> Draft<'f> {
    /// The receiver.
    pub const fn to(&self) -> NodeId {
        self.frame.to
    }

    /// The range of the snapshot that the frame needs. `None` for most frames.
    pub const fn wanted(&self) -> Option<Wanted> {
        self.wanted
    }

    /// Completes the frame with snapshot data.
    ///
    /// `bytes` holds the node's latest [`snapshot`](crate::Raft::snapshot) from offset `start` on,
    /// and may be empty if no data is wanted. Returns `None` if it does not cover the wanted range.
    /// The frame then counts as lost, and the chunk is requested again with the next heartbeat.
    #[inline]
    pub fn fill(self, start: u64, bytes: &[u8]) -> Option<Outgoing<'f>> {
        if let Some(wanted) = self.wanted {
            let skipped = usize::try_from(wanted.offset.checked_sub(start)?).ok()?;
            let chunk = bytes.get(skipped..)?.get(..wanted.len as usize)?;
            let dest = self.frame.bytes.len().checked_sub(chunk.len())?;
            copy(self.frame.bytes.get_mut(dest..)?, chunk)?;
        }
        Some(self.frame)
    }
}

/// Describes a frame that was encoded at the start of the driver's buffer.
pub(crate) struct Written {
    pub(super) to: NodeId,
    pub(super) len: usize,
    pub(super) wanted: Option<Wanted>,
}

impl Written {
    /// A frame that needs no snapshot data.
    pub(super) const fn whole(to: NodeId, len: usize) -> Self {
        let wanted = None;
        Self { to, len, wanted }
    }

    #[inline]
    pub(crate) fn in_buffer(self, buffer: &mut [u8]) -> Draft<'_> {
        let Written { to, len, wanted } = self;
        let bytes = buffer.get_mut(..len).unwrap_or_default();
        let frame = Outgoing { to, bytes };
        Draft { frame, wanted }
    }
}

impl Node {
    /// A placeholder message, to be filled in place.
    fn placeholder<'m>(&self) -> Transmit<'m> {
        Transmit {
            to: self.config.id,
            message: self.sender().placeholder(),
        }
    }

    pub(crate) fn poll_transmit<'m>(
        &mut self,
        memory: &'m [u8],
        now: clocks::Instant,
        ready: Ready<'_>,
    ) -> Option<Transmit<'m>> {
        self.observe_time(now);
        let mut out = self.placeholder();
        self.next_message(memory, ready, self.config.frame_bytes_max, &mut out)?;
        Some(out)
    }

    /// The smallest buffer that can carry every pending message, at one entry per append.
    #[inline(never)]
    fn buffer_bytes_min(&self, memory: &[u8], ready: Ready<'_>) -> usize {
        let mut needed = FRAME_BYTES_MIN;
        for slot in self
            .sending
            .append_due
            .iter()
            .filter_map(|member| self.slot(member))
        {
            let next = slot.progress.next;
            let bytes = if slot.is_witness() || next <= self.window.base().index {
                // A chunk needs the whole configuration and at least one byte of data.
                CHUNK_HEADER_BYTES + configuration_bytes_max(self.slots.capacity()) + 1
            } else {
                let entry = self.window.entries(memory, next.previous(), next);
                APPEND_HEADER_BYTES + entry.map_or(0, |entry| entry.len())
            };
            if ready.has(slot.identity.node) {
                needed = needed.max(bytes);
            }
        }
        needed.min(self.config.frame_bytes_max)
    }

    /// Encodes the next frame into `buffer`, if there is one.
    #[inline(never)]
    pub(crate) fn write_next(
        &mut self,
        memory: &[u8],
        now: clocks::Instant,
        ready: Ready<'_>,
        buffer: &mut [u8],
    ) -> Result<Option<Written>, EncodeError> {
        self.write_next_with(memory, now, ready, buffer, |_| {})
    }

    /// As `write_next`. `take_entries` may take the entries out of an append before it is encoded.
    #[inline(always)]
    pub(crate) fn write_next_with<'m>(
        &mut self,
        memory: &'m [u8],
        now: clocks::Instant,
        ready: Ready<'_>,
        buffer: &mut [u8],
        take_entries: impl FnOnce(&mut Entries<'m>),
    ) -> Result<Option<Written>, EncodeError> {
        if buffer.len() < self.config.frame_bytes_max {
            let needed = self.buffer_bytes_min(memory, ready);
            if buffer.len() < needed {
                return Err(EncodeError::BufferTooSmall { needed });
            }
        }
        let frame_bytes = self.config.frame_bytes_max.min(buffer.len());
        self.observe_if_new(now);
        // Polling for frames enables capability handshakes, from the next call on.
        let was_enabled = replace(&mut self.sending.has_handshakes, true);
        let mut out = self.placeholder();
        if self
            .next_message(memory, ready, frame_bytes, &mut out)
            .is_some()
        {
            if let Body::Append(append) = &mut out.message.body {
                take_entries(&mut append.entries);
            }
            let (to, len) = (
                out.to,
                encode_without_chunk_data(&mut out.message, buffer)?.len(),
            );
            let wanted = match out.message.body {
                Body::Chunk(Chunk {
                    offset,
                    data: ChunkData::Wanted(len),
                    ..
                }) => Some(Wanted { offset, len }),
                _ => None,
            };
            // `is_idle` lets the next poll return at once. It is only an optimisation, so builds
            // without the fast path leave it unset here.
            self.sending.is_idle =
                Hint(compiled::FAST_PATH && was_enabled && !self.has_pending_message());
            return Ok(Some(Written { to, len, wanted }));
        }
        if was_enabled
            && !self.sending.reply_due.is_empty()
            && self.storage.is_term_durable()
            && let Some(written) = self.write_notice(memory, ready, buffer)?
        {
            return Ok(Some(written));
        }
        self.sending.is_idle = Hint(was_enabled && matches!(ready, Ready::All));
        Ok(None)
    }

    /// Encodes the next pending [`Notice`], if there is one.
    #[inline(never)]
    fn write_notice(
        &mut self,
        memory: &[u8],
        ready: Ready<'_>,
        buffer: &mut [u8],
    ) -> Result<Option<Written>, EncodeError> {
        for member in self.sending.reply_due.iter() {
            let slot = self.slots.get_mut(member.index());
            let Some(slot) = slot.filter(|slot| ready.has(slot.identity.node)) else {
                continue;
            };
            let to = slot.identity.node;
            let frame = match slot.replies.notice.take() {
                None => continue,
                Some(Notice::Acknowledged) => match self.acknowledged_by(memory, to) {
                    Some(statement) => encode_acknowledged(self.sender(), &statement, buffer)?,
                    None => continue,
                },
                Some(notice @ (Notice::HandshakeAnswer | Notice::HandshakeRequest)) => {
                    encode_handshake(self.sender(), &self.handshake(notice), buffer)?
                }
            };
            return Ok(Some(Written::whole(to, frame.len())));
        }
        Ok(None)
    }
}
