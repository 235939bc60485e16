//! A leader's or candidate's view of another member.
//!
//! Slots that stay unacknowledged may be lost. But the peer may also be down, have a full window or
//! need a snapshot, and then sending them again is wasted. So the leader sends less and less, by
//! the number of heartbeats since the peer's last progress:
//!
//! | Heartbeat | What it carries |
//! |---|---|
//! | 1 | only the holes, because later slots may still be in flight |
//! | 2 to 9 | all unacknowledged slots |
//! | from 10 on | a *probe*: the first unacknowledged slot |
//! | after eight probes without a reply | nothing, and the *silent* peer gets no new slots either |
//!
//! A peer that acknowledges a probe, or ends its silence, gets the rest at once. One that is too
//! far behind to acknowledge any slot of the window gets no retransmission until it has caught up.
//!
//! A peer that has never answered this leader gets each new slot once, and neither retransmissions
//! nor probes, because the leader does not know what it lacks. It is silent after about nine
//! heartbeats with unacknowledged slots. Its first reply brings it what it lacks at once, unless
//! the reply comes before the first heartbeat and those slots may all be in flight.
//!
//! Wherever a peer is sent more than eight slots again, [`pace`](super::pace) spreads them out.

use core::ops::Range;

use super::Slot;
use super::pace::Pace;

/// How many slots after its first hole an acknowledgement describes.
pub(super) const ACK_BITMAP_SLOTS: u64 = 64;

/// The value of [`Peer::stalls`] from which only probes are retransmitted. It is so high that a
/// link which loses half of its frames seldom reaches it.
const PROBING: u8 = 10;
/// The value of [`Peer::stalls`] at which the peer is silent.
const SILENT: u8 = PROBING + 8;

/// What is known of the link to a peer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Contact {
    /// The peer has not answered this leader yet.
    #[default]
    Awaited,
    Established,
    /// The peer has answered, and since the last heartbeat the transport has reported that frames
    /// for it are still queued.
    Backlog,
}

/// The replication progress of one member, like etcd's `Progress`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Peer {
    /// While this node leads: the first slot that the peer has not acknowledged (`matchIndex` + 1).
    /// Until its first reply, the first slot that it was sent. The slots before that one were
    /// already chosen, so counting them as acknowledged chooses nothing.
    pub(super) acked_end: Slot,
    /// While this node leads: a bitmap of the peer's acknowledgements for the 64 slots after
    /// `acked_end`. Bit 0 stands for `acked_end + 1`.
    pub(super) ack_bitmap: u64,
    /// While this node leads: the holes in this many slots from `acked_end` on were retransmitted.
    pub(super) retransmitted_len: u8,
    /// While this node leads: the next slot to send (`nextIndex`). During phase 1: the next slot
    /// whose vote the peer must report.
    pub(super) next: Slot,
    /// The latest heartbeat round that the peer has answered.
    pub(super) round: u32,
    pub(super) contact: Contact,
    /// Whether the next frame asks the peer to reply, even if it has made no progress.
    pub(super) asks_for_reply: bool,
    /// The heartbeats since the peer last acknowledged a new slot. A reply without progress takes
    /// it back to `PROBING`.
    pub(super) stalls: u8,
    pub(super) pace: Pace,
}

impl Peer {
    /// Whether the peer has answered this leader.
    #[inline]
    pub(super) const fn has_replied(&self) -> bool {
        !matches!(self.contact, Contact::Awaited)
    }

    /// Whether the peer has left so many heartbeats unanswered that it gets no more slots.
    #[inline]
    pub(super) const fn is_silent(&self) -> bool {
        self.stalls >= SILENT
    }

    /// Whether the peer is known to be so close to `slot` that an acknowledgement can describe it.
    #[inline]
    const fn can_ack(&self, slot: Slot) -> bool {
        self.has_replied() && slot.since(self.acked_end) <= ACK_BITMAP_SLOTS
    }

    /// Whether the peer has acknowledged this slot.
    #[inline]
    pub(super) const fn has_acked(&self, slot: Slot) -> bool {
        let distance = slot.since(self.acked_end);
        slot.number() < self.acked_end.number()
            || (1 <= distance
                && distance <= ACK_BITMAP_SLOTS
                && self.ack_bitmap >> (distance - 1) & 1 == 1)
    }

    /// The number of slots from `acked_end` up to the last acknowledged one, which is excluded.
    #[inline]
    const fn holes_len(&self) -> u32 {
        u64::BITS - self.ack_bitmap.leading_zeros()
    }

    /// The first slot from `slot` on that the peer has not acknowledged.
    #[inline]
    pub(super) fn first_unacked(&self, mut slot: Slot, end: Slot) -> Slot {
        while slot < end && self.has_acked(slot) {
            slot = slot.plus(1);
        }
        slot
    }

    /// The first slot from `base` on that is due for a fast retransmission: the peer lacks it, has
    /// acknowledged a later one, and was not sent it again yet.
    #[inline]
    pub(super) fn first_lost(&self, base: Slot) -> Option<Slot> {
        if self.ack_bitmap == 0 {
            return None;
        }
        let start = self.acked_end.plus(self.retransmitted_len.into());
        let end = self.acked_end.plus(self.holes_len().into()).min(self.next);
        Some(self.first_unacked(start.max(base), end)).filter(|slot| *slot < end)
    }

    /// The slots that the next frame may carry, if the leader's window holds `base..end`.
    #[inline]
    pub(super) fn next_slots(&self, base: Slot, end: Slot) -> Range<Slot> {
        if self.is_silent() {
            return end..end;
        }
        if self.stalls >= PROBING && self.retransmitted_len == 0 {
            let probe = self.first_unacked(self.acked_end.max(base), end);
            if self.can_ack(probe) {
                return probe..probe.plus(1);
            }
        }
        let unsent = || self.first_unacked(self.next.max(base), end);
        let first = self.first_lost(base).unwrap_or_else(unsent);
        // If this frame is lost, the bitmap of an acknowledgement must reach into the next one.
        let limit = self.pace.limit(end).max(self.next);
        first..first.plus(ACK_BITMAP_SLOTS).min(limit)
    }

    /// Whether the peer is due more slots, if the leader's window holds `base..end`.
    #[inline]
    pub(super) fn has_unsent(&self, base: Slot, end: Slot) -> bool {
        self.next < self.pace.limit(end) || self.first_lost(base).is_some()
    }

    /// Sends the unacknowledged slots again, if the leader's log ends at `end`.
    fn rewind(&mut self, end: Slot) {
        self.next = self.acked_end;
        self.pace.restart(end.since(self.next));
    }

    /// Records a frame whose entries end before `end`, if the leader's log ends at `log_end`.
    #[inline]
    pub(super) fn record_sent(&mut self, end: Slot, log_end: Slot) {
        let before = self.next.since(self.acked_end);
        self.next = self.next.max(end);
        let in_flight = (before, self.next.since(self.acked_end));
        self.pace.record_sent(in_flight, log_end.since(self.next));
        if self.stalls >= PROBING {
            // Nothing more is retransmitted until the next heartbeat.
            self.retransmitted_len = u8::MAX;
        } else if self.ack_bitmap != 0 {
            let len = end.since(self.acked_end).min(self.holes_len().into());
            self.retransmitted_len = self.retransmitted_len.max(saturate(len));
        }
    }

    /// Decides what a leader whose window holds `base..end` retransmits with this heartbeat.
    #[inline]
    pub(super) fn record_heartbeat(&mut self, base: Slot, end: Slot) {
        if self.contact == Contact::Backlog {
            (self.contact, self.stalls) = (Contact::Established, self.stalls.max(1));
            return;
        }
        // Acknowledgements behind a hole count as progress, so the holes are retried apart.
        self.retransmitted_len = 0;
        if self.stalls == 0 || self.acked_end >= end {
            self.stalls = 1;
            return;
        }
        self.stalls = self.stalls.saturating_add(1).min(SILENT);
        if !self.can_ack(base) {
            self.stalls = self.stalls.max(PROBING);
        } else if self.stalls < PROBING {
            self.rewind(end);
        }
    }

    /// Records that the peer has accepted all slots before `acked_end` and those in `ack_bitmap`.
    /// Returns whether that is progress, or ends a silence. `window` is the leader's.
    #[inline]
    pub(super) fn record_ack(
        &mut self,
        acked_end: Slot,
        ack_bitmap: u64,
        window: Range<Slot>,
    ) -> bool {
        let is_first = !self.has_replied();
        if is_first {
            // The peer lacks slots that were never sent to it, or has missed a heartbeat interval's
            // frames. Then its reply tells the leader where to start, as that to a probe does.
            if acked_end < self.acked_end || self.stalls > 0 {
                self.stalls = PROBING;
            }
            (self.contact, self.acked_end) = (Contact::Established, acked_end);
        }
        let is_progress =
            is_first || acked_end > self.acked_end || ack_bitmap & !self.ack_bitmap != 0;
        if is_progress && acked_end >= self.acked_end {
            let advance = saturate(acked_end.since(self.acked_end));
            self.retransmitted_len = self.retransmitted_len.saturating_sub(advance);
            (self.acked_end, self.ack_bitmap) = (acked_end, ack_bitmap);
            self.next = self.next.max(acked_end);
        }
        let is_news = is_progress || self.is_silent();
        if self.stalls >= PROBING {
            self.stalls = PROBING;
            if !is_news || !self.can_ack(window.start) {
                return is_news;
            }
            (self.pace, self.retransmitted_len) = (Pace::default(), 0);
            self.rewind(window.end);
            // If the peer cannot use these slots either, the next heartbeat is a probe again.
            self.stalls = PROBING - 1;
        }
        if is_progress {
            self.stalls = 0;
        }
        is_news
    }
}

#[inline]
fn saturate(slots: u64) -> u8 {
    u8::try_from(slots).unwrap_or(u8::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bitmap_covers_the_64_slots_after_the_first_hole() {
        let mut peer = Peer::default();
        peer.record_ack(Slot::new(2), 0b101 | 1 << 63, Slot::ZERO..Slot::new(200));
        let acked = (0..200).filter(|slot| peer.has_acked(Slot::new(*slot)));
        assert!(acked.eq([0, 1, 3, 5, 66]));
    }

    #[test]
    fn only_a_first_reply_or_a_new_slot_is_progress() {
        let mut peer = Peer {
            next: Slot::new(9),
            ..Peer::default()
        };
        for ((end, bitmap), is_progress, kept) in [
            ((0, 0), true, (0, 0)),
            ((0, 0), false, (0, 0)),
            ((2, 0b01), true, (2, 0b01)),
            ((2, 0b11), true, (2, 0b11)),
            ((2, 0b01), false, (2, 0b11)),
            ((1, 0), false, (2, 0b11)),
            ((5, 0), true, (5, 0)),
        ] {
            peer.stalls = 1;
            let is_news = peer.record_ack(Slot::new(end), bitmap, Slot::ZERO..Slot::new(9));
            assert_eq!(is_news, is_progress);
            assert_eq!((peer.acked_end.number(), peer.ack_bitmap), kept);
            assert_eq!(peer.stalls == 0, is_progress);
            assert_eq!(peer.next, peer.acked_end);
        }
    }
}
