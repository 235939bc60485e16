//! Encodes the cursors of `SCAN`.
//!
//! A cursor is a position in the hash table of keys. Each process orders its keys differently, so a
//! cursor also names its process. A scan whose cursor comes from another process, as after a change
//! of leader, starts over: `SCAN` may repeat keys, but must not skip any.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

/// The low bits of a cursor hold the position in the table. The bits above them hold [`TAG`].
const POSITION_BITS: u32 = 24;
/// A random number that identifies this process. It is never 0, and has only 22 bits, so that a
/// JavaScript number holds a cursor exactly and Lua prints all its digits.
static TAG: LazyLock<u64> = LazyLock::new(|| (RandomState::new().hash_one(()) >> 42).max(1));

/// The cursor for a position. Position 0 ends a scan, which clients recognise by the cursor 0.
pub(super) fn encode(position: usize) -> u64 {
    match position {
        0 => 0,
        _ => *TAG << POSITION_BITS | position as u64,
    }
}

/// The position that a cursor holds, or 0 if this process did not issue the cursor.
pub(super) fn decode(cursor: u64) -> usize {
    if cursor >> POSITION_BITS == *TAG {
        (cursor % (1 << POSITION_BITS)) as usize
    } else {
        0
    }
}
