//! Fixed-offset encoding and decoding of the two messages on the fast path.
//!
//! One is an append that states its commit index. The other is an acknowledgement without a
//! rejection or snapshot progress. Both must have a round below 2^32. All other frames go through
//! `fields.rs`.
//!
//! A *round* is a numbered heartbeat, whose number followers echo.

use super::*;
use crate::durable::Durable;
use crate::message::Sender;
use crate::slices::copy;
use crate::types::{EntryId, GroupId, Incarnation, LogIndex, Round, Term, low_half};

/// An append that borrows its entries.
pub(crate) struct FastAppend<'f> {
    pub(crate) sender: Sender,
    pub(crate) prev: EntryId,
    /// The commit index, relative to `prev`.
    pub(crate) commit_after_prev: i32,
    pub(crate) round: Round,
    pub(crate) entries: &'f [u8],
}

/// An acknowledgement.
pub(crate) struct FastAck {
    pub(crate) sender: Sender,
    /// The free space in the follower's in-memory log, in bytes.
    pub(crate) room: u32,
    /// The follower's durable log matches the leader's up to this index.
    pub(crate) verified: LogIndex,
    pub(crate) round: Round,
}

/// The first four bytes of a frame: version and kind, no flags, and zero for the high bits of the
/// round.
const fn tag(kind: u8) -> u32 {
    u32::from_le_bytes([(VERSION << 4) | kind, 0, 0, 0])
}

#[inline(always)]
fn read_sender(frame: &[u8]) -> Sender {
    Sender {
        group: GroupId::new(u64_at(frame, 8)),
        incarnation: Incarnation::new(u32_at(frame, 4)),
        term: Term::new(u32_at(frame, 16)),
    }
}

/// Writes the common header.
#[inline(always)]
fn put_header(frame: &mut [u8], kind: u8, sender: Sender) {
    put_at(frame, 0, tag(kind).to_le_bytes());
    put_at(frame, 4, sender.incarnation.value().to_le_bytes());
    put_at(frame, 8, sender.group.value().to_le_bytes());
    put_at(frame, 16, sender.term.value().to_le_bytes());
}

/// Whether the fast path can encode this round.
const fn fits_32_bits(round: Round) -> bool {
    round.value() >> 32 == 0
}

impl<'f> FastAppend<'f> {
    #[inline(always)]
    pub(crate) fn read(frame: &'f [u8]) -> Option<Self> {
        let (header, entries) = frame.split_first_chunk::<APPEND_HEADER_BYTES>()?;
        let commit_after_prev = u32_at(header, 32).cast_signed();
        (u32_at(header, 0) == tag(KIND_APPEND) && commit_after_prev != COMMIT_UNSTATED).then(|| {
            FastAppend {
                sender: read_sender(header),
                prev: EntryId::new(
                    LogIndex::new(u64_at(header, 24)),
                    Term::new(u32_at(header, 20)),
                ),
                commit_after_prev,
                round: Round::new(u64::from(u32_at(header, 36))),
                entries,
            }
        })
    }

    /// Encodes the append and returns its length. `None` if the buffer or the round does not fit.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline(always))]
    pub(crate) fn write(&self, frame: &mut [u8]) -> Option<usize> {
        let (header, rest) = frame.split_first_chunk_mut::<APPEND_HEADER_BYTES>()?;
        if !fits_32_bits(self.round) {
            return None;
        }
        put_header(header, KIND_APPEND, self.sender);
        put_at(header, 20, self.prev.term.value().to_le_bytes());
        put_at(header, 24, self.prev.index.value().to_le_bytes());
        put_at(header, 32, self.commit_after_prev.to_le_bytes());
        put_at(header, 36, low_half(self.round.value()).to_le_bytes());
        copy(rest.get_mut(..self.entries.len())?, self.entries)?;
        Some(APPEND_HEADER_BYTES + self.entries.len())
    }
}

impl FastAck {
    #[inline(always)]
    pub(crate) fn read(frame: &[u8]) -> Option<Self> {
        let header: &[u8; ACK_BYTES_MIN] = frame.try_into().ok()?;
        (u32_at(header, 0) == tag(KIND_ACK)).then(|| FastAck {
            sender: read_sender(header),
            room: u32_at(header, 20),
            verified: LogIndex::new(u64_at(header, 24)),
            round: Round::new(u64::from(u32_at(header, 32))),
        })
    }

    /// Encodes an acknowledgement and returns its length. `None` if the buffer or the round does
    /// not fit.
    #[inline(always)]
    pub(crate) fn write(
        sender: Sender,
        verified: Durable<LogIndex>,
        room: u32,
        round: Round,
        frame: &mut [u8],
    ) -> Option<usize> {
        let header = frame.first_chunk_mut::<ACK_BYTES_MIN>()?;
        if !fits_32_bits(round) {
            return None;
        }
        put_header(header, KIND_ACK, sender);
        put_at(header, 20, room.to_le_bytes());
        put_at(header, 24, verified.get().value().to_le_bytes());
        put_at(header, 32, low_half(round.value()).to_le_bytes());
        Some(ACK_BYTES_MIN)
    }
}

/// Reads a `u32` at an offset that is known to be in bounds, so the check is optimised away.
#[inline(always)]
fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let field = bytes.get(at..).and_then(|bytes| bytes.first_chunk());
    field.map_or(0, |bytes| u32::from_le_bytes(*bytes))
}

#[inline(always)]
fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let field = bytes.get(at..).and_then(|bytes| bytes.first_chunk());
    field.map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

fn put_at<const N: usize>(bytes: &mut [u8], at: usize, value: [u8; N]) {
    if let Some(field) = bytes
        .get_mut(at..)
        .and_then(|bytes| bytes.first_chunk_mut())
    {
        *field = value;
    }
}
