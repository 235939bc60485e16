//! The number of frames that one input causes is bounded by the sizes of the log and the cluster.
//!
//! Each member, and each non-member that may be due a response, can be sent every entry of the log
//! window once, in a frame of its own, plus a few other frames.

use super::words::words;
use crate::world::host::Machine;

/// Frames to one receiver other than those with entries: a request, a response of each kind, a
/// heartbeat and a snapshot chunk.
const BESIDE: u64 = 6;
/// Receivers that are no members.
const STRANGERS: u64 = 3;

/// The frames that any input may cause, regardless of log and membership.
pub(crate) const ALWAYS: u64 = STRANGERS * BESIDE;

/// The most frames that one input may make.
pub(crate) fn bound(raft: &Machine) -> u64 {
    let members = raft.members().count() as u64;
    let entries = raft.last().index.since(raft.base().index);
    (members + STRANGERS) * (entries + BESIDE)
}

/// Checks the number of frames that a node sent after one input.
pub(super) fn check(host: usize, sent: u64, bound: u64) -> Result<(), String> {
    if sent <= bound {
        return Ok(());
    }
    Err(words!(
        "host {} sends {sent} frames after one input; log and members account for {bound}",
        host + 1
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_itself_is_allowed() {
        assert!(check(0, 12, 12).is_ok());
        assert!(check(0, 13, 12).is_err());
    }
}
