//! A leader's or candidate's view of another member.

use super::Slot;

/// The replication progress of one member, like etcd's `Progress`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Peer {
    /// While this node leads: the first slot that the peer has not acknowledged (`matchIndex` + 1).
    /// During phase 1: the slot from which on the peer has no votes.
    pub(super) held: Slot,
    /// While this node leads: a bitmap of the peer's acknowledgements for the 64 slots after
    /// `held`.
    pub(super) beyond: u64,
    /// While this node leads: the next slot to send (`nextIndex`). During phase 1: the next slot
    /// whose vote the peer must report.
    pub(super) next: Slot,
    /// The latest heartbeat round that the peer has answered.
    pub(super) round: u32,
    /// Whether the peer has answered this leader.
    pub(super) is_known: bool,
    /// Whether the next frame asks the peer to reply, even if it has made no progress.
    pub(super) asks_for_reply: bool,
    /// Whether the peer has reported no progress since the last heartbeat.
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
