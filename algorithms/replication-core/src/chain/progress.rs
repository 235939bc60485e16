//! Replication progress and retransmission to the successor.
//!
//! Each member of a chain forwards commands to the next one, its *successor*, without waiting for
//! replies. Every message of the successor reports the last index that it has stored. If those
//! reports fall behind for a whole heartbeat interval, sending resumes from the reported index.
//!
//! A successor that makes no progress after four such retransmissions may be down, cut off in one
//! direction or out of room. It then gets only the first command that it lacks, and only after a
//! message from it. Once it has stored that command, the rest follows.

use core::mem;

/// The retransmissions of all missing commands before only the first one is sent.
const RETRANSMISSIONS_MAX: u8 = 4;

/// The successor's progress in this view.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Progress {
    /// The last index that the successor has reported as stored.
    pub(super) stored: u64,
    /// The last index that the successor has, or that is in flight to it.
    pub(super) sent: u64,
    /// The value of `sent` at the last heartbeat. Commands up to it that are not stored by the next
    /// heartbeat are retransmitted.
    expected: u64,
    /// The highest index that the successor has reported as stored since the last heartbeat.
    reported: Option<u64>,
    /// How often `sent` was rewound since `stored` last advanced.
    rewinds: u8,
}

impl Progress {
    /// Whether the successor may be sent the command after `sent`.
    pub(super) const fn may_send(&self) -> bool {
        self.rewinds <= RETRANSMISSIONS_MAX || (self.reported.is_some() && self.sent == self.stored)
    }

    /// Records the stored index in a message from the successor.
    pub(super) fn on_stored(&mut self, stored: u64) {
        if stored > self.stored {
            (self.stored, self.rewinds) = (stored, 0);
        }
        self.sent = self.sent.max(stored);
        self.reported = self.reported.max(Some(stored));
    }

    /// Rewinds `sent` if the successor lacks commands that it should have by now.
    pub(super) fn on_heartbeat(&mut self) {
        let expected = mem::replace(&mut self.expected, self.sent);
        // A single low report may just be delayed. If all reports since the last heartbeat are
        // below `self.stored`, the successor has lost commands.
        let stored = self.reported.take().unwrap_or(self.stored);
        if stored < expected.max(self.stored) {
            self.stored = stored;
            self.sent = stored;
            self.expected = stored;
            self.rewinds = self.rewinds.saturating_add(1);
        }
    }
}
