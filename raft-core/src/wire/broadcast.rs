//! The encoding of a broadcast: an append for several members, listed by position in the
//! configuration.
//!
//! ```text
//! 0..20  header of every frame; the flags say how many bytes the set takes, 1 to 8
//! 20..   the set: bit `i` of byte `j` is member `8 j + i`; the last byte is not zero
//! then   an append, as in a frame of its own
//! ```

use super::codec::{read, write};
use super::fields::empty_append;
use super::*;
use crate::message::{Body, Broadcast, Message};
use quorum::MemberSet;

/// A decoded frame from a channel that also carries broadcasts.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Frame<'a> {
    /// A message to this node, for [`Raft::handle_message`](crate::Raft::handle_message).
    #[cfg_attr(feature = "serde", serde(borrow))]
    One(Message<'a>),
    /// An append to several, for [`Raft::handle_broadcast`](crate::Raft::handle_broadcast).
    #[cfg_attr(feature = "serde", serde(borrow))]
    Many(Broadcast<'a>),
}

/// The encoded size of a member set: enough bytes for its highest bit.
const fn member_set_bytes(members: MemberSet) -> usize {
    let bits = u64::BITS - members.bits().leading_zeros();
    bits.div_ceil(8) as usize
}

/// The size of an empty broadcast to these members: an append header, plus one byte per eight
/// positions up to the highest.
pub const fn broadcast_header_bytes(members: MemberSet) -> usize {
    APPEND_HEADER_BYTES + member_set_bytes(members)
}

/// The number of bytes that [`encode_broadcast`] writes.
pub fn encoded_broadcast_len(broadcast: &Broadcast<'_>) -> usize {
    encoded_len(&broadcast.message).saturating_add(member_set_bytes(broadcast.members))
}

/// Encodes a broadcast into `frame`, and returns the bytes to send.
///
/// # Errors
///
/// [`EncodeError::BufferTooSmall`] if `frame` is shorter than [`encoded_broadcast_len`];
/// [`EncodeError::NoBroadcast`] if it has no recipients or is not an append.
pub fn encode_broadcast<'f>(
    broadcast: &Broadcast<'_>,
    frame: &'f mut [u8],
) -> Result<&'f [u8], EncodeError> {
    let (message, set) = (&broadcast.message, broadcast.members);
    let Body::Append(append) = &message.body else {
        return Err(EncodeError::NoBroadcast);
    };
    if set.is_empty() {
        return Err(EncodeError::NoBroadcast);
    }
    let mut append = *append;
    let version_kind = (VERSION << 4) | KIND_BROADCAST;
    let encoded = write(frame, version_kind, message.sender(), |codec| {
        let bytes = set.bits().to_le_bytes();
        let bytes = bytes.get(..member_set_bytes(set)).unwrap_or_default();
        codec.flags = u8::try_from(bytes.len()).unwrap_or_default();
        codec.put(bytes);
        codec.append(&mut append);
    });
    encoded.map(|bytes| &*bytes)
}

/// As [`decode()`], but also accepts broadcasts.
///
/// # Errors
///
/// As [`decode()`]. An empty or overlong member set is [`DecodeError::UnknownKind`].
pub fn decode_frame(frame: &[u8]) -> Result<Frame<'_>, DecodeError> {
    let is_broadcast = |first: &u8| *first == (VERSION << 4) | KIND_BROADCAST;
    if !frame.first().is_some_and(is_broadcast) {
        return decode(frame).map(Frame::One);
    }
    let (version_kind, sender, mut codec) = read(frame)?;
    let unknown = DecodeError::UnknownKind(version_kind);
    let set_len = usize::from(core::mem::take(&mut codec.flags));
    if !(1..=8).contains(&set_len) {
        return Err(unknown);
    }
    let mut bits = [0; 8];
    for (dest, byte) in bits.iter_mut().zip(codec.take_bytes(set_len)) {
        *dest = *byte;
    }
    let members = MemberSet::from_bits(u64::from_le_bytes(bits));
    if codec.is_truncated {
        return Err(DecodeError::Truncated);
    }
    if member_set_bytes(members) != set_len {
        return Err(unknown);
    }
    let mut append = empty_append();
    codec.append(&mut append);
    codec.finish(version_kind)?;
    let message = sender.with_body(Body::Append(append));
    Ok(Frame::Many(Broadcast { members, message }))
}
