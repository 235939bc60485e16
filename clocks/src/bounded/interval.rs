//! The uncertainty interval that a [`Clock`](super::Clock) returns in place of a single time, like
//! `TTinterval` in Spanner's TrueTime.
//!
//! Two events are definitely ordered only if their intervals are disjoint. Both decoders,
//! [`Canonical`] and `serde`, reject an interval that ends before it begins.

use crate::{BufferTooSmall, Canonical, DecodeError, Duration, WallTime};

/// An interval that contains the true time. `earliest <= latest` always holds.
///
/// ```
/// use clocks::{Duration, WallTime, bounded::Interval};
///
/// let ours = Interval::around(WallTime::from_micros(5_000), Duration::from_micros(200));
/// let theirs = Interval::around(WallTime::from_micros(5_300), Duration::from_micros(99));
/// assert!(ours.definitely_before(theirs));
/// assert!(!ours.definitely_before(ours));
/// assert!(!ours.definitely_after(ours));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "Ends", into = "Ends"))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Interval {
    earliest: WallTime,
    latest: WallTime,
}

impl Interval {
    /// The interval `earliest..=latest`, or `None` if `earliest > latest`.
    #[inline]
    #[must_use]
    pub const fn new(earliest: WallTime, latest: WallTime) -> Option<Self> {
        if earliest.as_micros() > latest.as_micros() {
            return None;
        }
        Some(Self { earliest, latest })
    }

    /// `middle` plus or minus `error`, saturating at both ends.
    #[inline]
    #[must_use]
    pub const fn around(middle: WallTime, error: Duration) -> Self {
        Self {
            earliest: middle.saturating_sub(error),
            latest: middle.saturating_add(error),
        }
    }

    /// The lower bound on the true time, inclusive.
    #[inline]
    #[must_use]
    pub const fn earliest(self) -> WallTime {
        self.earliest
    }

    /// The upper bound on the true time, inclusive.
    #[inline]
    #[must_use]
    pub const fn latest(self) -> WallTime {
        self.latest
    }

    /// The uncertainty: `latest - earliest`.
    #[inline]
    #[must_use]
    pub const fn width(self) -> Duration {
        self.latest.saturating_since(self.earliest)
    }

    /// Whether `time` is in the interval.
    #[inline]
    #[must_use]
    pub const fn contains(self, time: WallTime) -> bool {
        self.earliest.as_micros() <= time.as_micros() && time.as_micros() <= self.latest.as_micros()
    }

    /// Whether this interval ends before `other` starts, so that their order is certain.
    ///
    /// To compare with an exact time, convert it: `now.definitely_after(stamp.into())`.
    #[inline]
    #[must_use]
    pub const fn definitely_before(self, other: Self) -> bool {
        self.latest.as_micros() < other.earliest.as_micros()
    }

    /// Whether this interval starts after `other` ends.
    #[inline]
    #[must_use]
    pub const fn definitely_after(self, other: Self) -> bool {
        other.definitely_before(self)
    }

    /// The overlap, or `None` if the intervals are disjoint. Disjoint intervals for the same moment
    /// cannot both be right.
    #[inline]
    #[must_use]
    pub fn intersection(self, other: Self) -> Option<Self> {
        Self::new(
            self.earliest.max(other.earliest),
            self.latest.min(other.latest),
        )
    }

    /// Moves the start back by `by` and keeps the end.
    #[inline]
    pub(super) const fn extend_back(self, by: Duration) -> Self {
        Self {
            earliest: self.earliest.saturating_sub(by),
            latest: self.latest,
        }
    }
}

/// A time that is known exactly.
impl From<WallTime> for Interval {
    #[inline]
    fn from(time: WallTime) -> Self {
        Self {
            earliest: time,
            latest: time,
        }
    }
}

/// The earliest time, then the latest: 16 bytes.
impl Canonical for Interval {
    const LEN_MAX: usize = 2 * WallTime::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.latest.put(self.earliest.put(buffer)?)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (earliest, bytes) = Canonical::take(bytes)?;
        let (latest, bytes) = Canonical::take(bytes)?;
        let interval = Self::new(earliest, latest).ok_or(DecodeError::NotCanonical)?;
        Ok((interval, bytes))
    }
}

/// The unvalidated `serde` representation of an [`Interval`].
#[cfg(feature = "serde")]
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(rename = "Interval")]
struct Ends {
    earliest: WallTime,
    latest: WallTime,
}

#[cfg(feature = "serde")]
impl From<Interval> for Ends {
    fn from(interval: Interval) -> Self {
        Self {
            earliest: interval.earliest,
            latest: interval.latest,
        }
    }
}

#[cfg(feature = "serde")]
impl TryFrom<Ends> for Interval {
    type Error = &'static str;

    fn try_from(ends: Ends) -> Result<Self, Self::Error> {
        Self::new(ends.earliest, ends.latest).ok_or("an interval ends before it begins")
    }
}
