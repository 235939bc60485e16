//! The flow control of one snapshot transfer: go-back-N, with a window that adapts.
//!
//! The window doubles in each round trip up to a limit. A timeout halves the limit, which then grows
//! slowly. So a receiver that takes one chunk at a time, as commit a278bbd8 does, is still served well.

use clocks::{Duration, Instant};
use raft_core::Snapshot;

use crate::server::prelude::*;

/// The most chunks in flight.
const WINDOW_MAX: u64 = 64;
/// The limit grows by one chunk after this many acknowledgements.
const ACKS_PER_STEP: u64 = 32;

pub(super) struct Transfer {
    pub(super) name: Snapshot,
    pub(super) configuration: Vec<u8>,
    pub(super) chunk_bytes: usize,
    pub(super) acknowledged: u64,
    /// The offset that the member acknowledged last. It can fall after a late message or a restart.
    reported: u64,
    /// The offset of the next chunk. `None` once the last one has left.
    pub(super) next: Option<u64>,
    /// In chunks.
    window: u64,
    limit: u64,
    acks: u64,
    /// Since when an acknowledgement has been awaited, and how many timeouts there were in a row.
    waits_since: Option<Instant>,
    timeouts: u32,
}

impl Transfer {
    pub(super) const fn new(name: Snapshot, configuration: Vec<u8>, chunk_bytes: usize) -> Self {
        Transfer {
            name,
            configuration,
            chunk_bytes,
            acknowledged: 0,
            reported: 0,
            next: Some(0),
            window: 1,
            limit: WINDOW_MAX,
            acks: 0,
            waits_since: None,
            timeouts: 0,
        }
    }

    fn in_flight(&self) -> u64 {
        let sent = self.next.unwrap_or(self.name.size);
        sent.saturating_sub(self.acknowledged)
            .div_ceil(self.chunk_bytes as u64)
    }

    /// The offset and the length of what may be sent now, at most `chunks_max` chunks.
    pub(super) fn poll_range(&self, chunks_max: u64) -> Option<(u64, usize)> {
        let (offset, chunks) = (self.next?, self.window.saturating_sub(self.in_flight()));
        let len = (chunks.min(chunks_max) * self.chunk_bytes as u64).min(self.name.size - offset);
        Some((offset, usize::try_from(len).ok().filter(|_| chunks > 0)?))
    }

    pub(super) fn handle_sent(&mut self, now: Instant, end: u64) {
        self.next = Some(end).filter(|end| *end < self.name.size);
        self.waits_since.get_or_insert(now);
    }

    /// The timeout begins only when the link has delivered the chunks.
    pub(super) fn handle_backlog(&mut self, at: Instant) {
        self.waits_since = self.waits_since.map(|since| since.max(at));
    }

    /// Handles an acknowledgement with the number of bytes that the receiver has.
    pub(super) fn handle_ack(&mut self, now: Instant, stored: u64) {
        self.reported = stored;
        if stored > self.acknowledged && stored <= self.name.size {
            let chunks = (stored - self.acknowledged).div_ceil(self.chunk_bytes as u64);
            self.acks += chunks;
            self.limit = (self.limit + self.acks / ACKS_PER_STEP).min(WINDOW_MAX);
            self.acks %= ACKS_PER_STEP;
            self.window = (self.window + chunks).min(self.limit);
            let next = self.next.map(|next| next.max(stored));
            self.next = next.filter(|next| *next < self.name.size);
            (self.acknowledged, self.timeouts) = (stored, 0);
            self.waits_since = (self.next != Some(stored)).then_some(now);
        } else if stored == 0 && self.acknowledged > 0 {
            // It has restarted, or refuses what it has received.
            (self.acknowledged, self.next) = (0, Some(0));
            (self.window, self.waits_since) = (1, None);
        }
    }

    /// Goes back to the first byte without an acknowledgement if none has come for too long.
    pub(super) fn handle_timeout(&mut self, now: Instant, timeout: Duration) {
        let timeout = timeout.saturating_mul(1 << self.timeouts.min(3));
        if (self.waits_since).is_some_and(|since| now.saturating_since(since) >= timeout) {
            if self.in_flight() > 1 {
                self.limit = self.window.div_ceil(2);
            }
            self.acknowledged = self.acknowledged.min(self.reported);
            // The member may be slow to install the snapshot. If it has restarted, it answers zero.
            if self.acknowledged == self.name.size {
                self.acknowledged = self.name.size.saturating_sub(1);
            }
            (self.next, self.window) = (Some(self.acknowledged), 1);
            (self.waits_since, self.timeouts) = (None, self.timeouts.saturating_add(1));
        }
    }
}
