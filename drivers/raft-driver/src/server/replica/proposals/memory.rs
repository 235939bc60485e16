//! Accounts for the memory of the commands in [`Proposals`], and frees its buffers.
//!
//! [`cost`] bounds the queues of forwarded commands. The methods are for a host of many groups,
//! which sizes each group's in-memory log by the commands that wait, and trims idle groups.

use raft_core::ENTRY_HEADER_BYTES;

use super::{Proposals, Queued};

/// The most commands that `waiting_bytes` looks at. It runs in every turn of the event loop, and a
/// stuck queue may be long.
const COUNTED_MAX: usize = 256;
/// The accounted overhead of a forwarded command, in bytes.
const OVERHEAD_BYTES: usize = 256;

/// The bytes that a forwarded command counts against the limits of its queue.
pub(super) const fn cost(bytes: &[u8]) -> usize {
    bytes.len() + OVERHEAD_BYTES
}

impl Proposals {
    /// The bytes that each of the first queued commands would take in the log window, in order.
    /// Commands that wait for the state machine need no room there yet.
    pub(in crate::server::replica) fn waiting_bytes(&self) -> impl Iterator<Item = usize> {
        let retries = self.retries.iter().map(|proposal| proposal.bytes.len());
        let offered = self.offered.iter().take_while(|_| !self.is_gated);
        let queued = self.queue.iter().chain(offered).map(|queued| match queued {
            Queued::Local(proposal) => proposal.bytes.len(),
            Queued::Bundle(bundle) => bundle.bytes.len(),
            Queued::Forwarded(_, _, bytes) => bytes.len(),
        });
        retries
            .chain(queued)
            .take(COUNTED_MAX)
            .map(|len| len + ENTRY_HEADER_BYTES)
    }

    /// Frees the buffers if no command is queued or awaits the leader's answer. Returns whether it
    /// did.
    pub(in crate::server::replica) fn trim(&mut self) -> bool {
        let is_idle = self.offered.calls() + self.unlogged() == 0;
        if is_idle {
            self.forwarded.trim();
            self.attempts.sweep();
            self.offered = Default::default();
            self.timed = None;
            self.queue = Default::default();
            self.retries = Default::default();
            self.proposed.shrink_to_fit();
        }
        is_idle
    }
}
