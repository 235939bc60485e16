//! A deadline for a whole call, across all its hops and retries.
//!
//! Per-step timeouts add up: three hops that each wait two seconds and try three times keep working
//! long after the user has left. A deadline is set once, at the origin, and each hop gets what
//! remains of it. It is sent as a duration, because the hosts' clocks differ.

use clocks::{Duration, Instant};

/// The time by which a call, including its retries, has to be finished.
///
/// ```
/// use resilience_core::{Deadline, Duration, Instant};
///
/// let now = Instant::ZERO;
/// let deadline = Deadline::after(now, Duration::from_millis(500));
/// // What a service is told: the answer needs 20 ms to come back.
/// let left = deadline.left_for(now, Duration::from_millis(20));
/// assert_eq!(left, Some(Duration::from_millis(480)));
///
/// // There, by another clock, with a limit of its own.
/// let now = Instant::from_micros(77_000_000);
/// let deadline = Deadline::after(now, left.unwrap()).within(now, Duration::from_millis(300));
/// assert!(!deadline.is_over(now));
/// assert!(deadline.is_over(Instant::from_micros(77_300_000)));
/// ```
#[doc(alias = "timeout")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Deadline(Instant);

impl Deadline {
    /// A deadline that never expires.
    pub const NEVER: Self = Self(Instant::MAX);

    /// A deadline that expires at `at`.
    #[inline]
    #[must_use]
    pub const fn new(at: Instant) -> Self {
        Self(at)
    }

    /// A deadline that expires `time` after `now`.
    #[inline]
    #[must_use]
    pub const fn after(now: Instant, time: Duration) -> Self {
        Self(now.saturating_add(time))
    }

    /// The earlier of this deadline and `time` after `now`.
    #[inline]
    #[must_use]
    pub const fn within(self, now: Instant, time: Duration) -> Self {
        let sooner = Self::after(now, time);
        if sooner.0.as_micros() < self.0.as_micros() {
            sooner
        } else {
            self
        }
    }

    /// The instant at which the deadline expires.
    #[inline]
    #[must_use]
    pub const fn at(self) -> Instant {
        self.0
    }

    /// Whether the deadline has expired.
    #[inline]
    #[must_use]
    pub const fn is_over(self, now: Instant) -> bool {
        now.as_micros() >= self.0.as_micros()
    }

    /// The time budget for a downstream service whose response takes `way_back` to return. If it is
    /// `None`, no time is left and the request should not be sent.
    #[inline]
    #[must_use]
    pub const fn left_for(self, now: Instant, way_back: Duration) -> Option<Duration> {
        let left = self.0.saturating_since(now).saturating_sub(way_back);
        if left.as_micros() == 0 {
            return None;
        }
        Some(left)
    }
}
