//! Replication progress and retransmission to the successor.

use core::mem;

/// The successor's progress in this view.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Progress {
    pub(super) stored: u64,
    pub(super) sent: u64,
    /// The index sent by the last heartbeat. Commands not stored by the next one are retransmitted.
    expected: u64,
    /// The most that it has reported as stored since the last heartbeat.
    reported: Option<u64>,
}

impl Progress {
    pub(super) fn on_stored(&mut self, stored: u64) {
        self.stored = self.stored.max(stored);
        self.sent = self.sent.max(stored);
        self.reported = self.reported.max(Some(stored));
    }

    pub(super) fn on_heartbeat(&mut self) {
        let expected = mem::replace(&mut self.expected, self.sent);
        // One report may be late. If all of them show less, the successor has lost commands.
        let stored = self.reported.take().unwrap_or(self.stored);
        if stored < expected.max(self.stored) {
            (self.stored, self.sent, self.expected) = (stored, stored, stored);
        }
    }
}
