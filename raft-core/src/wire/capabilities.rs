//! The encoding of the capability handshake, the only frame of version 2.

use super::codec::{Pass, read, write};
use super::*;
use crate::capacity::Capacity;
use crate::message::Sender;

/// The version in a handshake's first byte, even if its sender supports later ones.
const GREETING_VERSION: u8 = 2;
const KIND_GREETING: u8 = 1;
/// The sender requests a handshake in return.
const FLAG_ASKS: u8 = 1;
const FLAG_WITNESSES: u8 = 2;

/// A member's capabilities, and whether it requests the receiver's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Greeting {
    pub(crate) capacity: Capacity,
    pub(crate) asks: bool,
}

pub(crate) fn is_greeting(frame: &[u8]) -> bool {
    frame.first() == Some(&((GREETING_VERSION << 4) | KIND_GREETING))
}

impl Pass<'_, '_> {
    fn greeting(&mut self, greeting: &mut Greeting) {
        let capacity = &mut greeting.capacity;
        let (version, commands) = (capacity.version, capacity.commands_version);
        let mut numbers = [version, commands, capacity.members_max, 0];
        self.bytes(&mut numbers);
        [
            capacity.version,
            capacity.commands_version,
            capacity.members_max,
            _,
        ] = numbers;
        self.short(&mut capacity.entry_bytes_max);
        self.short(&mut capacity.uncommitted_bytes_max);
        self.flag(&mut capacity.has_witnesses, FLAG_WITNESSES);
        self.flag(&mut greeting.asks, FLAG_ASKS);
    }
}

/// Decodes a handshake. Trailing bytes and unknown flags are ignored, so that later versions can
/// extend it.
pub(crate) fn decode_greeting(frame: &[u8]) -> Result<(Sender, Greeting), DecodeError> {
    let (_, sender, mut pass) = read(frame)?;
    let mut greeting = Greeting {
        capacity: Capacity::unknown(0),
        asks: false,
    };
    pass.greeting(&mut greeting);
    if pass.is_cut {
        return Err(DecodeError::Truncated);
    }
    Ok((sender, greeting))
}

pub(crate) fn encode_greeting<'f>(
    sender: Sender,
    greeting: &Greeting,
    frame: &'f mut [u8],
) -> Result<&'f mut [u8], EncodeError> {
    let mut greeting = *greeting;
    let version_kind = (GREETING_VERSION << 4) | KIND_GREETING;
    write(frame, version_kind, sender, |pass| {
        pass.greeting(&mut greeting);
    })
}
