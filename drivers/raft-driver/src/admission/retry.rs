//! The retry intervals of admission, derived from the shortest election timeout.
//!
//! Up to the default timeout of 500 ms, a node asks every 300 ms. A longer timeout means a slow
//! link, where airtime is scarce too. There all waits grow in proportion.
//!
//! The async runner for firmware also backs off, because its joining nodes share one channel with
//! the heartbeats. The pause between requests quadruples while nothing new is heard, and a node
//! that the leader has just answered asks no other seed (initial contact).
//!
//! [`Retry`] also divides time into *periods*. A node has one *stamp*, a nonce that answers must
//! echo, for each period, and accepts those of the current and the previous period.

use clocks::{Duration, Instant};

/// The default of the shortest election timeout. A shorter timeout does not speed up admission.
const DEFAULT_TIMEOUT: Duration = Duration::from_millis(500);
/// The number of retries before backoff starts, so that one lost message costs little.
const RETRIES_BEFORE_BACKOFF: u8 = 2;

/// The limit of the backoff. The discriminant is how many times the pause between requests may
/// quadruple.
#[cfg(feature = "runner")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) enum Backoff {
    /// Up to 2.4 election timeouts, so that a board whose link returns joins soon.
    Short = 1,
    /// Up to 38 election timeouts, where airtime or energy is scarce.
    Long = 3,
}

/// The timing of one node's admission requests.
#[derive(Clone, Debug)]
pub(super) struct Retry {
    /// The shortest election timeout, but at least `DEFAULT_TIMEOUT`.
    timeout: Duration,
    /// How many times the pause may quadruple.
    steps_max: u8,
    /// The requests sent since the last progress. It stays zero without backoff.
    requests: u8,
    /// A bit set of the seeds heard from since the node started, by position modulo 32.
    heard: u32,
}

impl Retry {
    pub(super) const DEFAULT: Self = Self {
        timeout: DEFAULT_TIMEOUT,
        steps_max: 0,
        requests: 0,
        heard: 0,
    };

    pub(super) fn new(election_timeout: Duration) -> Self {
        Self {
            timeout: election_timeout.max(DEFAULT_TIMEOUT),
            ..Self::DEFAULT
        }
    }

    /// Enables backoff. If the caller does not choose one, a long timeout is taken to mean scarce
    /// airtime.
    #[cfg(feature = "runner")]
    pub(super) fn back_off(&mut self, backoff: Option<Backoff>) {
        let by_timeout = if self.timeout > DEFAULT_TIMEOUT {
            Backoff::Long
        } else {
            Backoff::Short
        };
        self.steps_max = backoff.unwrap_or(by_timeout) as u8;
    }

    /// The pause between requests before any backoff: three fifths of the timeout.
    fn first_interval(&self) -> Duration {
        self.timeout.saturating_div(5).saturating_mul(3)
    }

    /// The pause after the next request.
    pub(super) fn interval(&self) -> Duration {
        // Each step shifts by two bits, which quadruples the pause.
        let steps = self.requests.saturating_sub(RETRIES_BEFORE_BACKOFF - 1);
        self.first_interval()
            .saturating_mul(1 << (2 * steps.min(self.steps_max)))
    }

    /// How long a seed counts as blank after it has said so.
    pub(super) fn answer_lifetime(&self) -> Duration {
        self.first_interval().saturating_mul(4)
    }

    /// How long a blank node listens for a running group. An election takes up to half of that.
    pub(super) const fn listening_time(&self) -> Duration {
        self.timeout.saturating_mul(4)
    }

    /// An upper bound on the age of a valid stamp, which is two periods.
    #[cfg(feature = "std")]
    pub(super) const fn stamp_age_max(&self) -> Duration {
        self.timeout.saturating_mul(8)
    }

    /// The number of the current stamp period. A period lasts two to four timeouts.
    pub(super) const fn period(&self, now: Instant) -> u64 {
        // The timeout is rounded down to a power of two, so that shifts replace a division. The
        // second shift makes a period four of those long, and `| 1` rules out a panic in `ilog2`.
        (now.as_micros() >> (self.timeout.as_micros() | 1).ilog2()) >> 2
    }

    /// Counts a request. Returns `true` if backoff is enabled and this is the first request since
    /// the last progress, which is sent only to the leader, if the leader is known.
    pub(super) const fn note_request(&mut self) -> bool {
        if self.steps_max > 0 {
            self.requests = self.requests.saturating_add(1);
        }
        self.requests == 1
    }

    /// Records a message from the seed at this position, and returns whether to retry at once. Only
    /// a seed's first message resets the backoff, or two nodes that wait for a third would keep
    /// each other busy.
    pub(super) const fn note_heard(&mut self, position: usize) -> bool {
        let bit = 1 << (position % 32);
        let is_first_message = self.heard & bit == 0;
        let is_backing_off = self.requests > RETRIES_BEFORE_BACKOFF;
        self.heard |= bit;
        if is_first_message {
            self.restart();
        }
        is_first_message && is_backing_off
    }

    /// Resets the backoff, after progress.
    pub(super) const fn restart(&mut self) {
        self.requests = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_timeout_alone_does_not_enable_backoff() {
        let mut retry = Retry::new(Duration::from_secs(5));
        assert!((0..20).all(|_| !retry.note_request()));
        assert_eq!(retry.interval(), Duration::from_secs(3));
    }

    #[test]
    fn default_and_shorter_timeouts_keep_the_released_timing() {
        let timeouts = [200, 500].map(|millis| Retry::new(Duration::from_millis(millis)));
        for mut retry in timeouts.into_iter().chain([Retry::DEFAULT]) {
            for position in 0..20 {
                retry.note_request();
                assert_eq!(retry.interval(), Duration::from_millis(300));
                assert!(!retry.note_heard(position / 10));
            }
            assert_eq!(retry.answer_lifetime(), Duration::from_millis(1200));
            assert_eq!(retry.period(Instant::from_micros(5 << 20)), 5);
        }
    }
}
