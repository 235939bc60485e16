//! Saving, loading and exporting for lists and sets, which are both stored as a sequence of
//! members.
//!
//! Saving and loading use the snapshot format, and sorted sets are saved in the same way. Exporting
//! turns a value into the Redis commands that rebuild it, for `kv export`.

use std::io;

use super::{EmitCommand, Flush};
use crate::state::operation::{DecodeError, Layout};
use crate::state::store::Input;
use crate::state::store::member::Member;

/// The approximate bytes of members per exported command. A single member may be longer.
const BATCH_BYTES_MAX: usize = 16 * 1024;

/// Appends the number of members (8 bytes), and then each member with a length prefix, after its
/// score if it has one. It calls `flush` after each member, so that `out` never holds the whole
/// collection.
pub(super) fn save<'a>(
    members: impl ExactSizeIterator<Item = impl Layout<'a>>,
    out: &mut Vec<u8>,
    flush: &mut Flush<'_>,
) {
    (members.len() as u64).put(out);
    for member in members {
        member.put(out);
        flush(out);
    }
}

/// Reads the members that [`save`] wrote, and passes each to `add`. A count of zero is an error,
/// because no key holds an empty list or set.
pub(super) fn load(input: &mut Input<'_>, mut add: impl FnMut(Member)) -> Result<(), DecodeError> {
    let len: u64 = input.take()?;
    for _ in 0..len {
        add(input.item(|rest| <&[u8]>::take(rest).map(Member::from))?);
    }
    (len > 0).ok_or(DecodeError::Length)
}

/// Emits `command key member...` for all members, in batches of about [`BATCH_BYTES_MAX`] bytes.
pub(super) fn export<'a>(
    command: &'a [u8],
    key: &'a [u8],
    members: impl Iterator<Item = &'a [u8]>,
    emit: &mut EmitCommand<'_>,
) -> io::Result<()> {
    let mut members = members.peekable();
    while let Some(first) = members.next() {
        let mut words = vec![command, key, first];
        let mut bytes = key.len() + first.len();
        while let Some(next) = members.next_if(|next| bytes + next.len() < BATCH_BYTES_MAX) {
            // The eight bytes allow for the member's framing in the protocol.
            bytes += next.len() + 8;
            words.push(next);
        }
        emit(&words)?;
    }
    Ok(())
}
