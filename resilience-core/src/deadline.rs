//! A moment by which all of a call has to be over, however many machines and attempts take part.
//!
//! Timeouts of single steps add up: three machines that each wait for two seconds and try three times keep a user waiting who left
//! long ago. A deadline is set once, where the user is, and everybody on the way gets what is left of it. It travels as a length of
//! time, because clocks of different machines do not agree.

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
    /// One that is never reached.
    pub const NEVER: Self = Self(Instant::MAX);

    /// At this moment all is over.
    #[inline]
    #[must_use]
    pub const fn new(at: Instant) -> Self {
        Self(at)
    }

    /// So long from now.
    #[inline]
    #[must_use]
    pub const fn after(now: Instant, time: Duration) -> Self {
        Self(now.saturating_add(time))
    }

    /// The same, or so long from now if that is earlier. It never becomes later.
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

    /// The moment.
    #[inline]
    #[must_use]
    pub const fn at(self) -> Instant {
        self.0
    }

    /// Whether it has come.
    #[inline]
    #[must_use]
    pub const fn is_over(self, now: Instant) -> bool {
        now.as_micros() >= self.0.as_micros()
    }

    /// What somebody else may take who is asked now, if the answer needs `way_back`. `None` if nothing is left: do not ask.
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
