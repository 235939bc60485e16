//! The wire format of AppendEntries, RequestVote, InstallSnapshot and the other messages: a fixed
//! little-endian layout, specified in `docs/WIRE.md`.
//!
//! The codec is written by hand, because a general-purpose one costs ten times as much. An append
//! header takes 40 bytes, and a plain acknowledgement 36. Entries follow in their stored encoding.
//! Decoding borrows and never copies, and any input either decodes or gives a [`DecodeError`].
//!
//! An append encodes its commit index as a four-byte distance from `prev`. If the distance does not
//! fit, the commit index is omitted, which is safe. There is no entry count: entries carry their
//! own lengths, so a frame cut at an entry boundary is a valid, shorter append.
//!
//! ```text
//! 0      version (high 4 bits: 1) and kind (low 4 bits)
//! 1      flags, meaning per kind; unknown flags are refused
//! 2..4   round, bits 32 to 47 (append, broadcast, hollow append, ack, chunk, quiet and its reply; else zero)
//! 4..8   incarnation of the sender
//! 8..16  group
//! 16..20 term
//! 20..   body
//! ```
//!
//! Vocabulary:
//!
//! - A *round* is a numbered heartbeat, whose number followers echo.
//! - A *frame* is one encoded message.
//! - *Hollow* means without payloads, as sent to a witness (a voter that stores none).
//! - *Quiet* messages ask an idle group to stop its heartbeats, or answer that request.

mod amnesia;
mod broadcast;
mod capabilities;
mod codec;
mod fast_path;
mod fields;

use core::fmt;

pub(crate) use amnesia::{decode_acknowledged, encode_acknowledged, is_acknowledged};
pub use broadcast::{
    Frame, broadcast_header_bytes, decode_frame, encode_broadcast, encoded_broadcast_len,
};
pub(crate) use capabilities::{Handshake, decode_handshake, encode_handshake, is_handshake};
pub(crate) use fast_path::{FastAck, FastAppend};
pub use fields::{decode, encode, encode_chunk, encoded_len};
pub(crate) use fields::{decode_into, encode_without_chunk_data};

/// The format version in the first byte of a frame.
pub const VERSION: u8 = 1;
/// The latest [`version`] that this build reads. Only capability handshakes and a leader's
/// [`Acknowledged`](crate::Acknowledged) have that version.
pub const VERSION_MAX: u8 = crate::capacity::VERSION_LATEST;
/// The size of the header common to all frames.
pub const HEADER_BYTES: usize = 20;
/// The size of an append without entries.
pub const APPEND_HEADER_BYTES: usize = 40;
/// The size of a snapshot chunk without its configuration and data.
pub const CHUNK_HEADER_BYTES: usize = 60;
/// The size of an acknowledgement without a rejection or snapshot progress.
const ACK_BYTES_MIN: usize = 36;
/// The size of an acknowledgement with both a rejection and snapshot progress.
pub const ACK_BYTES_MAX: usize = 72;
/// The smallest frame size that a transport may have.
pub const FRAME_BYTES_MIN: usize = ACK_BYTES_MAX;

const KIND_PRE_VOTE: u8 = 1;
const KIND_PRE_VOTE_REPLY: u8 = 2;
const KIND_VOTE: u8 = 3;
const KIND_VOTE_REPLY: u8 = 4;
const KIND_APPEND: u8 = 5;
const KIND_ACK: u8 = 6;
const KIND_CHUNK: u8 = 7;
const KIND_READ_REQUEST: u8 = 8;
const KIND_READ_REPLY: u8 = 9;
const KIND_TIMEOUT_NOW: u8 = 10;
const KIND_QUIET: u8 = 11;
const KIND_QUIET_REPLY: u8 = 12;
const KIND_BROADCAST: u8 = 13;
const KIND_HOLLOW: u8 = 14;

const FLAG_GRANTED: u8 = 1;
const FLAG_REMOVED: u8 = 2;
const FLAG_TRANSFER: u8 = 1;
const FLAG_QUIET: u8 = 1;
const FLAG_REJECT: u8 = 1;
const FLAG_CHUNK: u8 = 2;
const FLAG_HOLLOW: u8 = 1;

/// The commit index is omitted, because it is too far from `prev` to encode.
const COMMIT_UNSTATED: i32 = i32::MIN;

/// A frame's format version, or `None` if it is empty. A transport can use it to withhold frames
/// that its peer cannot read.
#[must_use]
pub fn version(frame: &[u8]) -> Option<u8> {
    frame.first().map(|first| first >> 4)
}

/// Whether a frame is a vote or ReadIndex message, or an acknowledgement. Raft is safe under any
/// reordering, but only these can overtake entries without causing a resend.
#[must_use]
#[inline]
pub fn may_overtake(frame: &[u8]) -> bool {
    // The XOR clears the version bits only for this version, so no other version matches a kind.
    let kind = frame.first().map(|first| first ^ (VERSION << 4));
    matches!(
        kind,
        Some(KIND_PRE_VOTE..=KIND_VOTE_REPLY | KIND_ACK | KIND_READ_REQUEST | KIND_READ_REPLY)
    )
}

/// Whether a frame's header marks it as the rejection of an append.
pub(crate) const fn is_rejection(frame: &[u8]) -> bool {
    matches!(frame, [first, flags, ..] if *first == (VERSION << 4) | KIND_ACK && *flags & FLAG_REJECT != 0)
}

/// Why a message could not be encoded; nothing was lost, the message can be encoded again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum EncodeError {
    /// The buffer is too small. A buffer of the configured `frame_bytes_max` never is.
    BufferTooSmall {
        /// The message's size in bytes. From `poll_draft`, a size that fits every pending message.
        needed: usize,
    },
    /// A broadcast has no recipients, or its message is not an append.
    NoBroadcast,
    /// A chunk's data is missing or has the wrong length. Use [`encode_chunk`] for outgoing chunks.
    ChunkData {
        /// The length that the chunk needs, in bytes.
        wanted: usize,
    },
}

impl fmt::Display for EncodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EncodeError::BufferTooSmall { needed } => {
                write!(
                    f,
                    "the frame buffer is too small: {needed} bytes are needed"
                )
            }
            EncodeError::NoBroadcast => {
                f.write_str("a broadcast must be an append with at least one receiver")
            }
            EncodeError::ChunkData { wanted } => {
                write!(f, "the chunk needs exactly {wanted} bytes of snapshot data")
            }
        }
    }
}

impl core::error::Error for EncodeError {}

/// Why a frame could not be decoded. Drop it and count it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum DecodeError {
    /// The frame is too short for its message.
    Truncated,
    /// The frame continues after its message.
    TrailingBytes,
    /// The frame has an unknown format version.
    UnknownVersion(u8),
    /// A kind or a flag that this version does not have.
    UnknownKind(u8),
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DecodeError::Truncated => f.write_str("the frame is cut short"),
            DecodeError::TrailingBytes => f.write_str("the frame has trailing bytes"),
            DecodeError::UnknownVersion(version) => {
                write!(
                    f,
                    "the frame has format version {version}, this node speaks {VERSION}"
                )
            }
            DecodeError::UnknownKind(kind) => write!(f, "unknown kind or flags: {kind:#04x}"),
        }
    }
}

impl core::error::Error for DecodeError {}
