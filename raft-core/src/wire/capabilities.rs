//! The encoding of the handshake in which members exchange their versions and size limits. It has
//! format version 2.
//!
//! A member's `Capacity` is its capabilities: its versions and size limits.

use super::codec::{Codec, read, write};
use super::*;
use crate::capacity::Capacity;
use crate::message::Sender;

/// The version in a handshake's first byte, even if its sender supports later ones.
const HANDSHAKE_VERSION: u8 = 2;
const KIND_HANDSHAKE: u8 = 1;
/// The sender requests a handshake in return.
const FLAG_WANTS_REPLY: u8 = 1;
const FLAG_WITNESSES: u8 = 2;
/// The leader of the frame's term takes no lease in it.
const FLAG_LEASE_WAIVED: u8 = 4;

/// A member's capabilities, and whether it requests the receiver's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Handshake {
    pub(crate) capacity: Capacity,
    pub(crate) wants_reply: bool,
    pub(crate) is_lease_waived: bool,
}

pub(crate) fn is_handshake(frame: &[u8]) -> bool {
    frame.first() == Some(&((HANDSHAKE_VERSION << 4) | KIND_HANDSHAKE))
}

impl Codec<'_, '_> {
    /// Encodes or decodes the fields, depending on the codec's direction.
    fn handshake(&mut self, handshake: &mut Handshake) {
        let capacity = &mut handshake.capacity;
        let (version, commands) = (capacity.version, capacity.commands_version);
        let mut numbers = [version, commands, capacity.members_max, 0];
        self.bytes(&mut numbers);
        [
            capacity.version,
            capacity.commands_version,
            capacity.members_max,
            _,
        ] = numbers;
        self.u32(&mut capacity.entry_bytes_max);
        self.u32(&mut capacity.uncommitted_bytes_max);
        self.flag(&mut capacity.has_witnesses, FLAG_WITNESSES);
        self.flag(&mut handshake.wants_reply, FLAG_WANTS_REPLY);
        self.flag(&mut handshake.is_lease_waived, FLAG_LEASE_WAIVED);
    }
}

/// Decodes a handshake. Trailing bytes and unknown flags are ignored, so that later versions can
/// extend it.
pub(crate) fn decode_handshake(frame: &[u8]) -> Result<(Sender, Handshake), DecodeError> {
    let (_, sender, mut codec) = read(frame)?;
    let mut handshake = Handshake {
        capacity: Capacity::unknown(0),
        wants_reply: false,
        is_lease_waived: false,
    };
    codec.handshake(&mut handshake);
    if codec.is_truncated {
        return Err(DecodeError::Truncated);
    }
    Ok((sender, handshake))
}

pub(crate) fn encode_handshake<'f>(
    sender: Sender,
    handshake: &Handshake,
    frame: &'f mut [u8],
) -> Result<&'f mut [u8], EncodeError> {
    let mut handshake = *handshake;
    let version_kind = (HANDSHAKE_VERSION << 4) | KIND_HANDSHAKE;
    write(frame, version_kind, sender, |codec| {
        codec.handshake(&mut handshake);
    })
}
