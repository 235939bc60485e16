//! A reading of the caller's monotonic clock.
//!
//! A state machine that reads a clock itself cannot be simulated, replayed or model checked, so
//! `now` is always an argument. The type is the same on a server and on a microcontroller with a
//! 32-bit counter: a `u64` of microseconds since an origin that the driver chooses. That lasts
//! 584,000 years, so callers need not handle overflow, and arithmetic saturates.
//!
//! The *driver* is the code that does the I/O for a sans-IO state machine, including reading the
//! clock.

use crate::Duration;

/// Microseconds since an origin that the driver chooses, such as power-up or process start.
///
/// Instants of different processes are not comparable. There are no `+` and `-` operators, because
/// they would have to panic or saturate silently.
///
/// ```
/// use clocks::{Duration, Instant};
///
/// let start = Instant::from_micros(1_000);
/// let deadline = start.saturating_add(Duration::from_millis(150));
/// assert_eq!(deadline.as_micros(), 151_000);
/// assert_eq!(deadline.saturating_since(start), Duration::from_millis(150));
/// assert_eq!(start.saturating_since(deadline), Duration::ZERO);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Instant {
    micros: u64,
}

impl Instant {
    /// The origin.
    pub const ZERO: Self = Self { micros: 0 };

    /// The maximum instant. As a deadline, it is never reached.
    pub const MAX: Self = Self { micros: u64::MAX };

    /// The instant `micros` microseconds after the origin.
    #[inline]
    #[must_use]
    pub const fn from_micros(micros: u64) -> Self {
        Self { micros }
    }

    /// Microseconds since the origin.
    #[inline]
    #[must_use]
    pub const fn as_micros(self) -> u64 {
        self.micros
    }

    /// The instant `duration` later, at most [`Instant::MAX`].
    // On a microcontroller, a call takes less flash than a copy at each use.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    #[must_use]
    pub const fn saturating_add(self, duration: Duration) -> Self {
        Self {
            micros: self.micros.saturating_add(duration.as_micros()),
        }
    }

    /// The instant `duration` earlier, at least [`Instant::ZERO`].
    #[inline]
    #[must_use]
    pub const fn saturating_sub(self, duration: Duration) -> Self {
        Self {
            micros: self.micros.saturating_sub(duration.as_micros()),
        }
    }

    /// The instant `duration` later, or `None` if that is after [`Instant::MAX`].
    #[inline]
    #[must_use]
    pub const fn checked_add(self, duration: Duration) -> Option<Self> {
        match self.micros.checked_add(duration.as_micros()) {
            Some(micros) => Some(Self { micros }),
            None => None,
        }
    }

    /// The time elapsed since `earlier`, or [`Duration::ZERO`] if `earlier` is later.
    #[inline]
    #[must_use]
    pub const fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.micros.saturating_sub(earlier.micros))
    }
}

/// The instant that long after the origin. It rounds down to a microsecond, so that no timer fires
/// early, and saturates at [`Instant::MAX`].
///
/// ```
/// let origin = std::time::Instant::now(); // once, when the process starts
/// let now = clocks::Instant::from(origin.elapsed());
/// ```
impl From<core::time::Duration> for Instant {
    #[inline]
    fn from(elapsed: core::time::Duration) -> Self {
        Self::from_micros(u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX))
    }
}
