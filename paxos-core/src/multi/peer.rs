//! A leader's or candidate's view of another member.

use super::Slot;

/// The replication progress of one member, like etcd's `Progress`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Peer {
    /// Leading: it has acknowledged all slots before this one (`matchIndex`). Preparing: it has no
    /// votes from this slot on.
    pub(super) held: Slot,
    /// Leading: a bitmap of the 64 slots after `held`, set where it has acknowledged the slot.
    pub(super) beyond: u64,
    /// Leading: the next slot to send (`nextIndex`). Preparing: the next slot whose vote it must
    /// report.
    pub(super) next: Slot,
    /// The latest heartbeat round that it has answered.
    pub(super) round: u32,
    /// It has answered this leader.
    pub(super) is_known: bool,
    /// The next frame asks it to reply, even if it has made no progress.
    pub(super) is_due: bool,
    /// It has reported no progress since the last heartbeat.
    pub(super) is_silent: bool,
}

impl Peer {
    /// Whether it has acknowledged this slot.
    #[inline]
    pub(super) const fn holds(&self, slot: Slot) -> bool {
        let distance = slot.since(self.held);
        slot.number() < self.held.number()
            || (1 <= distance && distance <= 64 && self.beyond >> (distance - 1) & 1 == 1)
    }

    /// Records an acknowledgement, and returns whether it shows progress.
    #[inline]
    pub(super) fn record_ack(&mut self, held: Slot, beyond: u64) -> bool {
        if !self.is_known {
            // The first reply tells the leader where to start sending.
            self.next = held;
        }
        let is_progress = !self.is_known || held > self.held || beyond & !self.beyond != 0;
        if is_progress && held >= self.held {
            (self.held, self.beyond) = (held, beyond);
            self.next = self.next.max(held);
        }
        (self.is_known, self.is_silent) = (true, self.is_silent && !is_progress);
        is_progress
    }
}
