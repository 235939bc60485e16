//! How lists and sets are saved and exported: both are a row of members.

use std::io;

use super::{Flush, Say};
use crate::state::operation::{DecodeError, Layout};
use crate::state::store::Input;
use crate::state::store::member::Member;

/// The approximate bytes of members per exported command. A single member may be longer.
const BATCH_BYTES_MAX: usize = 16 * 1024;

/// Appends their number (8 bytes), and each behind its length.
pub(super) fn save<'a>(
    members: impl ExactSizeIterator<Item = &'a [u8]>,
    out: &mut Vec<u8>,
    flush: &mut Flush<'_>,
) {
    (members.len() as u64).put(out);
    for member in members {
        member.put(out);
        flush(out);
    }
}

/// Reads what [`save`] wrote. No key holds an empty list or set.
pub(super) fn load(input: &mut Input<'_>, mut add: impl FnMut(Member)) -> Result<(), DecodeError> {
    let len: u64 = input.take()?;
    for _ in 0..len {
        add(input.item(|rest| <&[u8]>::take(rest).map(Member::from))?);
    }
    (len > 0).then_some(()).ok_or(DecodeError::Length)
}

/// Says a command as often as it takes to name all members.
pub(super) fn export<'a>(
    command: &'a [u8],
    key: &'a [u8],
    members: impl Iterator<Item = &'a [u8]>,
    say: &mut Say<'_>,
) -> io::Result<()> {
    let mut members = members.peekable();
    while let Some(first) = members.next() {
        let (mut words, mut bytes) = (vec![command, key, first], key.len() + first.len());
        while let Some(next) = members.next_if(|next| bytes + next.len() < BATCH_BYTES_MAX) {
            bytes += next.len() + 8;
            words.push(next);
        }
        say(&words)?;
    }
    Ok(())
}
