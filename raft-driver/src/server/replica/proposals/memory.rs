//! The memory that proposals need and hold.

use raft_core::ENTRY_HEADER_BYTES;

use super::{Proposals, Queued};

/// A queue that is stuck may be long, and is looked at in each turn.
const COUNTED_MAX: usize = 256;
/// The accounted overhead of a forwarded command, in bytes.
const OVERHEAD_BYTES: usize = 256;

pub(super) const fn cost(bytes: &[u8]) -> usize {
    bytes.len() + OVERHEAD_BYTES
}

impl Proposals {
    /// What the first waiting commands would take in the window: each of them, in order.
    pub(in crate::server::replica) fn waiting_bytes(&self) -> impl Iterator<Item = usize> {
        let retries = self.retries.iter().map(|it| it.bytes.len());
        let queued = self.queue.iter().map(|queued| match queued {
            Queued::Local(proposal) => proposal.bytes.len(),
            Queued::Bundle(bundle) => bundle.bytes.len(),
            Queued::Forwarded(_, _, bytes) => bytes.len(),
        });
        (retries.chain(queued).take(COUNTED_MAX)).map(|len| len + ENTRY_HEADER_BYTES)
    }

    /// Frees the buffers if no command waits, and says whether that is so.
    pub(in crate::server::replica) fn trim(&mut self) -> bool {
        let is_idle = self.queue.is_empty() && self.retries.is_empty() && self.sent.is_empty();
        if is_idle {
            self.forwarded.trim();
            (self.queue, self.retries) = Default::default();
            self.proposed.shrink_to_fit();
        }
        is_idle
    }
}
