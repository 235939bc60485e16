//! How long a member waits, which it learns from the round trips of its own requests.
//!
//! One slow member must not hold up the others, so an owner that has a majority's replies waits
//! only briefly for a fast quorum ([`Wait`]). A slow group must go on, so a member whose requests
//! take several timeouts starts its recoveries later ([`Backoff`]). Safety depends on neither.

use core::hash::{Hash, Hasher};

use clocks::{Duration, Instant};

/// What an owner's `PreAccept` waits for.
///
/// A corrected clock can leave these times far in the future. The periodic timer then ends the
/// wait, as it does whenever it is earlier.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Wait {
    /// The proposal is not durable yet.
    Write,
    /// The proposal became durable, and so could be sent, at this time.
    Majority(Instant),
    /// A majority has replied. The slow path begins at this time.
    FastQuorum(Instant),
}

impl Wait {
    /// Sets the deadline, once: half as long again as the majority took. Members at about the same
    /// distance reply within that, and it adds at most a quarter to the slow path's round trips.
    #[inline]
    pub(super) const fn on_majority(&mut self, now: Instant) {
        if let Self::Majority(sent) = *self {
            // Rounded up, so that a coarse clock has to tick before the wait ends.
            let wait = Duration::from_micros(now.saturating_since(sent).as_micros() / 2 + 1);
            *self = Self::FastQuorum(now.saturating_add(wait));
        }
    }
}

/// Times are no part of the state that a model checker compares.
impl Hash for Wait {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// How often this member has doubled the time after which it recovers an instance.
///
/// Only its own requests double it. A member that reaches a majority quickly therefore still takes
/// over from a slow or dead one quickly. An *age* is the number of timeouts that an instance has
/// waited.
///
/// A member without clients sends no requests, so it watches the instances of all owners. Once none
/// has needed the backoff for a while, it is *stale*: it halves as commands are executed, and does
/// not apply to a silent coordinator. Time alone does not end it, because a group that is slow and
/// mostly idle would then drop every command.
#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Backoff {
    pub(super) doublings: u8,
    /// The number of timeouts until the backoff is stale.
    fresh_for: u8,
}

impl Backoff {
    const DOUBLINGS_MAX: u8 = 6;
    /// The longest round trip that the doublings are meant for, in timeouts.
    const FRESH_FOR_MAX: u8 = 2 << Self::DOUBLINGS_MAX;

    /// A request has ended, answered or not. Doubles if it took more than half of the shortest wait
    /// for a recovery, which is four timeouts before any doubling.
    #[inline]
    pub(super) const fn on_ended(&mut self, age: u16) {
        if self.doublings < Self::DOUBLINGS_MAX && age > 2 << self.doublings {
            self.doublings += 1;
        }
    }

    /// A quorum has answered a request. Halves if it took at most an eighth of that wait.
    #[inline]
    pub(super) const fn on_answered(&mut self, age: u16) {
        if self.doublings > 0 && age <= 1 << (self.doublings - 1) {
            self.doublings -= 1;
        }
    }

    /// An instance of any owner is still uncommitted. It needs the backoff if it has taken more
    /// than a quarter of the shortest wait.
    #[inline]
    pub(super) const fn on_waiting(&mut self, age: u16) {
        if age > 1 << self.doublings {
            self.fresh_for = Self::FRESH_FOR_MAX;
        }
    }

    #[inline]
    pub(super) const fn on_timeout(&mut self) {
        self.fresh_for = self.fresh_for.saturating_sub(1);
    }

    /// Commands were executed between the last two timeouts.
    #[inline]
    pub(super) const fn on_progress(&mut self) {
        if self.is_stale() {
            self.doublings = self.doublings.saturating_sub(1);
        }
    }

    #[inline]
    pub(super) const fn is_stale(self) -> bool {
        self.fresh_for == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_above_half_of_the_wait_and_halves_at_an_eighth() {
        for (doublings, wait) in (0..).zip([4, 8, 16, 32, 64, 128, 256]) {
            let after = |event: fn(&mut Backoff, u16), age| {
                let mut backoff = Backoff {
                    doublings,
                    fresh_for: 0,
                };
                event(&mut backoff, age);
                backoff
            };
            let (less, more) = (doublings.saturating_sub(1), (doublings + 1).min(6));
            assert_eq!(after(Backoff::on_ended, wait / 2).doublings, doublings);
            assert_eq!(after(Backoff::on_ended, wait / 2 + 1).doublings, more);
            assert_eq!(after(Backoff::on_answered, wait / 8).doublings, less);
            assert_eq!(
                after(Backoff::on_answered, wait / 8 + 1).doublings,
                doublings
            );
            assert!(after(Backoff::on_waiting, wait / 4).is_stale());
            assert!(!after(Backoff::on_waiting, wait / 4 + 1).is_stale());
        }
    }

    #[test]
    fn progress_halves_a_backoff_that_was_not_needed_for_128_timeouts() {
        let mut backoff = Backoff::default();
        backoff.on_ended(u16::MAX);
        backoff.on_waiting(u16::MAX);
        for _ in 0..128 {
            assert_eq!(backoff.doublings, 1);
            backoff.on_timeout();
            backoff.on_progress();
        }
        assert_eq!(backoff.doublings, 0);
    }
}
