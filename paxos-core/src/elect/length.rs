//! The length of an election round, which backs off while round trips take longer than a timeout.
//!
//! A reply counts only in the round of its request, so on such links no member would ever hear a
//! quorum. A round therefore lasts a number of *ticks* of one timeout each. That number doubles
//! after a round that had late replies and no quorum. Silence alone changes nothing, so a healed
//! partition recovers as quickly as without backoff. Neither does one slow member.

/// The most ticks of a round.
const TICKS_MAX: u8 = 32;

/// How long the current round lasts.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Length {
    ticks: u8,
    elapsed: u8,
    /// A reply to an earlier round has arrived in this one.
    pub(super) has_late_reply: bool,
}

impl Default for Length {
    fn default() -> Self {
        Self {
            ticks: 1,
            elapsed: 0,
            has_late_reply: false,
        }
    }
}

impl Length {
    /// Counts a tick, and returns whether the round is over. `has_quorum` says whether enough
    /// members have replied so far.
    pub(super) fn tick(&mut self, has_quorum: bool) -> bool {
        self.elapsed = self.elapsed.saturating_add(1);
        if has_quorum && (self.elapsed == 1 || self.elapsed <= self.ticks / 4) {
            // Keep a margin of as long again, unless the configured length was enough.
            self.ticks = match self.elapsed {
                1 => 1,
                _ => self.ticks / 2,
            };
        }
        if self.elapsed < self.ticks {
            return false;
        }
        if self.has_late_reply && !has_quorum {
            self.ticks = self.ticks.saturating_mul(2).min(TICKS_MAX);
        }
        (self.elapsed, self.has_late_reply) = (0, false);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ticks of a round in which a quorum has replied from tick `quorum_at` on.
    fn round(length: &mut Length, has_late_reply: bool, quorum_at: u8) -> u8 {
        length.has_late_reply = has_late_reply;
        (1..=TICKS_MAX)
            .find(|tick| length.tick(*tick >= quorum_at))
            .unwrap()
    }

    #[test]
    fn only_late_replies_without_a_quorum_lengthen_a_round() {
        let length = &mut Length::default();
        assert_eq!([(); 3].map(|()| round(length, false, u8::MAX)), [1; 3]);
        assert_eq!([(); 3].map(|()| round(length, true, 1)), [1; 3]);
        assert_eq!(
            [(); 7].map(|()| round(length, true, u8::MAX)),
            [1, 2, 4, 8, 16, 32, 32]
        );
        // Quicker replies shorten it again.
        assert_eq!([5, 4, 1].map(|at| round(length, false, at)), [16, 8, 1]);
    }
}
