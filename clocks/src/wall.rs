//! Wall-clock time, which can be compared between machines.
//!
//! An [`Instant`](crate::Instant) counts from a local origin, which suits timeouts but is
//! meaningless in a message. Wall time counts from a shared epoch. They are separate types because
//! a timestamp made from uptime looks correct until a second machine, or a restarted process, reads
//! it.

use crate::{BufferTooSmall, Canonical, DecodeError, Duration};

/// Microseconds since a shared epoch, usually 1970 UTC or the creation of the group.
///
/// A wall clock can be set, so it may jump in either direction. Each API that takes a `WallTime`
/// documents how it handles that.
///
/// With the feature `std`, `WallTime::from(SystemTime::now())` is the current time. Without it:
///
/// ```
/// use std::time::SystemTime;
///
/// use clocks::WallTime;
///
/// let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
/// let now = WallTime::EPOCH.saturating_add(since_epoch.into());
/// # assert!(now > WallTime::EPOCH);
/// # Ok::<(), std::time::SystemTimeError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct WallTime(u64);

impl WallTime {
    /// The epoch.
    pub const EPOCH: Self = Self(0);

    /// The maximum time, 584,000 years after the epoch.
    pub const MAX: Self = Self(u64::MAX);

    /// `micros` microseconds after the epoch.
    #[inline]
    #[must_use]
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// Microseconds since the epoch.
    #[inline]
    #[must_use]
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// The time `duration` later, at most [`WallTime::MAX`].
    #[inline]
    #[must_use]
    pub const fn saturating_add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration.as_micros()))
    }

    /// The time `duration` earlier, at least [`WallTime::EPOCH`].
    #[inline]
    #[must_use]
    pub const fn saturating_sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(duration.as_micros()))
    }

    /// The time elapsed since `earlier`, or [`Duration::ZERO`] if `earlier` is later.
    #[inline]
    #[must_use]
    pub const fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

/// The time since 1970 UTC, rounded down to a microsecond. An earlier time becomes
/// [`WallTime::EPOCH`], and one that is too late [`WallTime::MAX`].
///
/// ```
/// let now = clocks::WallTime::from(std::time::SystemTime::now());
/// ```
#[cfg(feature = "std")]
impl From<std::time::SystemTime> for WallTime {
    fn from(time: std::time::SystemTime) -> Self {
        let since_epoch = time
            .duration_since(std::time::UNIX_EPOCH)
            .unwrap_or_default();
        Self(u64::try_from(since_epoch.as_micros()).unwrap_or(u64::MAX))
    }
}

impl Canonical for WallTime {
    const LEN_MAX: usize = u64::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.0.put(buffer)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (micros, rest) = Canonical::take(bytes)?;
        Ok((Self(micros), rest))
    }
}
