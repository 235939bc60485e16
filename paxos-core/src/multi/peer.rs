//! What a leader, or who wants to be one, knows of another member.

use super::Slot;

/// How far a member is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Peer {
    /// Leading: it holds everything before this slot. Preparing: it has accepted nothing from here on.
    pub(super) held: Slot,
    /// Leading: which of the 64 slots after `held` it holds as well.
    pub(super) beyond: u64,
    /// Leading: what it is sent next. Preparing: it has told of everything before this slot.
    pub(super) next: Slot,
    /// The latest round that it has answered.
    pub(super) round: u32,
    /// It has answered this leader.
    pub(super) is_known: bool,
    /// It is to answer what it is sent next, even if that is no news.
    pub(super) is_due: bool,
    /// Nothing new came from it since the last heartbeat.
    pub(super) is_silent: bool,
}

impl Peer {
    /// Whether it holds this slot.
    #[inline]
    pub(super) const fn holds(&self, slot: Slot) -> bool {
        let distance = slot.since(self.held);
        slot.number() < self.held.number()
            || (1 <= distance && distance <= 64 && self.beyond >> (distance - 1) & 1 == 1)
    }

    /// It says what it holds. Says whether that is more than was known.
    #[inline]
    pub(super) fn hear(&mut self, held: Slot, beyond: u64) -> bool {
        if !self.is_known {
            // Only now does the leader know where this member stands.
            self.next = held;
        }
        let is_news = !self.is_known || held > self.held || beyond & !self.beyond != 0;
        if is_news && held >= self.held {
            (self.held, self.beyond) = (held, beyond);
            self.next = self.next.max(held);
        }
        (self.is_known, self.is_silent) = (true, self.is_silent && !is_news);
        is_news
    }
}
