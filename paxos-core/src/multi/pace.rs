//! The pace at which a leader sends old slots to a member that lags.
//!
//! Sent at once, they would fill the queue of a slow uplink. Heartbeats would wait behind them, and
//! the group would lose its leader. So they go in *bursts*, each sent when the last one is
//! acknowledged. The first has eight frames. The time between a burst's second and last
//! acknowledgement is about the time for which it occupied the link, whatever the round trip is.
//! The next burst is twice as long if that was under a quarter of the timeout, and half as long if
//! it was over half. The first acknowledgement does not count, because a slow disk stores even a
//! burst that arrives at once in two writes.
//!
//! Beside the bursts, each proposal releases one slot, as it does for any other member. So a member
//! that is far away still gains on the writes, and one that has caught up is not limited at all.

use clocks::{Duration, Instant};

use super::Slot;

/// The frames of the first and shortest burst.
const BURST_FRAMES_MIN: u16 = 8;
/// The longest burst has 4,096 frames.
const DOUBLINGS_MAX: u8 = 9;

/// The bursts to one member. The default value limits nothing.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Pace {
    /// The slots at the end of the log that only a burst may send.
    withheld: u32,
    /// The frames that the current burst may still send.
    frames_left: u16,
    doublings: u8,
    /// The unacknowledged slots before the start of the burst, and those before its end.
    to_start: u16,
    to_end: u16,
    /// How often the burst has been acknowledged in part, up to twice, and the low bits of the time
    /// of the last of those.
    partial_acks: u8,
    arriving_since: u32,
}

impl Pace {
    /// Begins a burst after a rewind that has left so many slots unsent. It is as long as the last
    /// one, because a round trip of more than a timeout causes rewinds too.
    pub(super) fn restart(&mut self, unsent: u64) {
        let doublings = self.doublings;
        *self = Self::default();
        if unsent > BURST_FRAMES_MIN.into() {
            self.withheld = u32::try_from(unsent).unwrap_or(u32::MAX);
            (self.doublings, self.frames_left) = (doublings, BURST_FRAMES_MIN << doublings);
        }
    }

    /// The first slot that the next frame may not carry, if the log ends at `end`.
    #[inline]
    pub(super) const fn limit(&self, end: Slot) -> Slot {
        if self.frames_left > 0 {
            return end;
        }
        Slot::new(end.number().saturating_sub(self.withheld as u64))
    }

    /// Records a frame, before and after which so many slots were in flight.
    #[inline]
    pub(super) fn record_sent(&mut self, (before, after): (u64, u64), unsent: u64) {
        if unsent >= u64::from(self.withheld) {
            return;
        }
        if unsent == 0 {
            *self = Self::default();
            return;
        }
        self.withheld = u32::try_from(unsent).unwrap_or(u32::MAX);
        if self.frames_left > 0 && after > before {
            if self.to_end == 0 {
                self.to_start = saturate(before);
            }
            self.to_end = saturate(after);
            self.frames_left -= 1;
        }
    }

    /// Records an acknowledgement that has extended the member's prefix by `advance` slots.
    /// `has_holes` says whether it also names later slots.
    #[inline]
    pub(super) fn record_ack(
        &mut self,
        now: Instant,
        timeout: Duration,
        advance: u64,
        has_holes: bool,
    ) {
        if self.to_end == 0 {
            return;
        }
        let advance = saturate(advance);
        let now = u32::try_from(now.as_micros() & u64::from(u32::MAX)).unwrap_or(0);
        if self.partial_acks < 2 && (advance > self.to_start || has_holes) {
            (self.partial_acks, self.arriving_since) = (self.partial_acks + 1, now);
        }
        self.to_start = self.to_start.saturating_sub(advance);
        self.to_end = self.to_end.saturating_sub(advance);
        if self.to_end > 0 {
            return;
        }

        let occupied = u64::from(now.wrapping_sub(self.arriving_since));
        if occupied > timeout.as_micros() / 2 {
            self.doublings = self.doublings.saturating_sub(1);
        } else if occupied < timeout.as_micros() / 4 && self.frames_left == 0 {
            self.doublings = (self.doublings + 1).min(DOUBLINGS_MAX);
        }
        self.frames_left = BURST_FRAMES_MIN << self.doublings;
        self.partial_acks = 0;
    }
}

#[inline]
fn saturate(slots: u64) -> u16 {
    u16::try_from(slots).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pace after a first burst that is acknowledged in these steps, 15 ms apart.
    fn after_burst(doublings: u8, advances: &[u64]) -> Pace {
        let mut pace = Pace {
            doublings,
            ..Pace::default()
        };
        pace.restart(100);
        for sent in 0..advances.iter().sum() {
            pace.record_sent((sent, sent + 1), 99 - sent);
        }
        for (step, advance) in (1..).zip(advances) {
            let now = Instant::from_micros(step * 15_000);
            pace.record_ack(now, Duration::from_millis(50), *advance, false);
        }
        pace
    }

    #[test]
    fn bursts_grow_beside_a_slow_disk_but_not_on_a_slow_link() {
        assert_eq!(after_burst(0, &[1, 7]).frames_left, 16);
        assert_eq!(after_burst(0, &[1; 8]).frames_left, 8);
    }

    #[test]
    fn burst_halves_after_one_that_took_over_half_of_the_timeout() {
        assert_eq!(after_burst(2, &[1, 1, 30]).frames_left, 32);
        assert_eq!(after_burst(2, &[1, 1, 1, 29]).frames_left, 16);
    }

    #[test]
    fn burst_keeps_its_length_after_a_rewind() {
        let mut pace = after_burst(0, &[8]);
        pace.restart(100);
        assert_eq!(pace.frames_left, 16);
    }

    #[test]
    fn member_that_has_caught_up_starts_with_the_shortest_burst_next_time() {
        let mut pace = after_burst(0, &[8]);
        pace.record_sent((0, 92), 0);
        pace.restart(100);
        assert_eq!(pace.frames_left, 8);
    }
}
