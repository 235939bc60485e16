//! Hybrid logical clock (HLC) timestamps with an uncertainty bound.
//!
//! A [`Stamp`] combines a timestamp from [`hybrid`](crate::hybrid) with the upper end of an
//! uncertainty [`Interval`]. A multi-version store can use it in place of commit wait: a read that
//! meets a value within its uncertainty window restarts, as in CockroachDB. `LOGICAL` is the number
//! of bits in the HLC's logical counter.

use super::Interval;
use crate::hybrid::Time;
use crate::{BufferTooSmall, Canonical, DecodeError, WallTime};

/// An HLC timestamp with an upper bound on the true time at which it was issued.
///
/// An HLC timestamp alone respects causality, but orders concurrent events by their physical
/// clocks, which may be wrong. The upper bound shows which of those orders are certain, and which
/// versions a reader of multi-version data must not skip.
///
/// # Assumptions
///
/// Every process drives its [`hybrid::Clock`](crate::hybrid::Clock) with the **earliest** time of
/// its interval, and issues fewer than `2^LOGICAL` timestamps per microsecond. Then no HLC
/// timestamp is ahead of true time, even after receiving messages, and the true time of issue lies
/// between the stamp's own time and `latest`.
///
/// ```
/// use clocks::bounded::{Interval, Read, Stamp};
/// use clocks::{Duration, WallTime, hybrid};
///
/// let limits = hybrid::Limits {
///     accept_ahead: Duration::from_millis(10),
///     mint_ahead: Duration::from_millis(10),
/// };
/// let mut clock = hybrid::Hlc::new(limits);
/// let now = Interval::around(WallTime::from_micros(50_000), Duration::from_micros(2_000));
/// let reader = Stamp::new(clock.tick(now.earliest())?, now).expect("no peer's clock is ahead");
///
/// // This write at 49,000 may have completed before the reader began.
/// let written = hybrid::Time::first_at(WallTime::from_micros(49_000)).unwrap();
/// let Read::Restart(reader) = reader.read(written) else { panic!() };
/// assert_eq!(reader.read(written), Read::Visible);
/// # Ok::<(), hybrid::TickError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(try_from = "Parts<LOGICAL>", into = "Parts<LOGICAL>")
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Stamp<const LOGICAL: u32 = 12> {
    time: Time<LOGICAL>,
    /// The latest possible true time of issue. It is never before the wall time of `time`.
    latest: WallTime,
}

impl<const LOGICAL: u32> Stamp<LOGICAL> {
    /// Combines the HLC timestamp `time` with the interval `now` in which it was issued.
    ///
    /// Returns `None` if `time` is later than all of `now`. The HLC has then observed a timestamp
    /// from a clock that is ahead of true time, so the assumptions do not hold.
    #[inline]
    #[must_use]
    pub const fn new(time: Time<LOGICAL>, now: Interval) -> Option<Self> {
        Self::from_parts(time, now.latest())
    }

    /// The HLC timestamp, which orders stamps consistently with causality.
    #[inline]
    #[must_use]
    pub const fn time(self) -> Time<LOGICAL> {
        self.time
    }

    /// The latest possible true time of issue.
    #[inline]
    #[must_use]
    pub const fn latest(self) -> WallTime {
        self.latest
    }

    /// Whether this stamp was definitely issued before `other`, on any machine. If neither is
    /// definitely before the other, only their causal order is known.
    #[inline]
    #[must_use]
    pub const fn definitely_before(self, other: Self) -> bool {
        self.latest.as_micros() < other.time.wall().as_micros()
    }

    /// Whether this stamp was definitely issued after `other`.
    #[inline]
    #[must_use]
    pub const fn definitely_after(self, other: Self) -> bool {
        other.definitely_before(self)
    }

    /// Decides how a reader with this stamp must treat a value with the timestamp `written`.
    ///
    /// The reader sees values up to its own timestamp. A later value within the uncertainty window
    /// may have been committed, and seen by the client, before the read began. Skipping it would be
    /// a stale read, so the reader restarts at that value's timestamp.
    #[inline]
    #[must_use]
    pub const fn read(self, written: Time<LOGICAL>) -> Read<LOGICAL> {
        if written.bits() <= self.time.bits() {
            Read::Visible
        } else if written.wall().as_micros() <= self.latest.as_micros() {
            Read::Restart(Self {
                time: written,
                latest: self.latest,
            })
        } else {
            Read::Invisible
        }
    }

    /// Builds a stamp, or returns `None` if `time` is after its upper bound.
    #[inline]
    const fn from_parts(time: Time<LOGICAL>, latest: WallTime) -> Option<Self> {
        if time.wall().as_micros() > latest.as_micros() {
            return None;
        }
        Some(Self { time, latest })
    }
}

/// Whether a value is visible to a reader.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Read<const LOGICAL: u32 = 12> {
    /// The value is in the reader's snapshot.
    Visible,
    /// The value is in the uncertainty window: restart the whole read with this stamp. The upper
    /// bound is unchanged, so the window shrinks with each restart and the restarts terminate.
    Restart(Stamp<LOGICAL>),
    /// The value was written after the read began. Skip it.
    Invisible,
}

/// The HLC timestamp, then the upper bound: 16 bytes that sort in the same order as the stamps.
impl<const LOGICAL: u32> Canonical for Stamp<LOGICAL> {
    const LEN_MAX: usize = Time::<LOGICAL>::LEN_MAX + WallTime::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.latest.put(self.time.put(buffer)?)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (time, bytes) = Canonical::take(bytes)?;
        let (latest, bytes) = Canonical::take(bytes)?;
        let stamp = Self::from_parts(time, latest).ok_or(DecodeError::NotCanonical)?;
        Ok((stamp, bytes))
    }
}

/// The unvalidated `serde` representation of a [`Stamp`].
#[cfg(feature = "serde")]
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(rename = "Stamp")]
struct Parts<const LOGICAL: u32> {
    time: Time<LOGICAL>,
    latest: WallTime,
}

#[cfg(feature = "serde")]
impl<const LOGICAL: u32> From<Stamp<LOGICAL>> for Parts<LOGICAL> {
    fn from(stamp: Stamp<LOGICAL>) -> Self {
        Self {
            time: stamp.time,
            latest: stamp.latest,
        }
    }
}

#[cfg(feature = "serde")]
impl<const LOGICAL: u32> TryFrom<Parts<LOGICAL>> for Stamp<LOGICAL> {
    type Error = &'static str;

    fn try_from(parts: Parts<LOGICAL>) -> Result<Self, Self::Error> {
        Self::from_parts(parts.time, parts.latest)
            .ok_or("the upper bound `latest` is earlier than the HLC timestamp")
    }
}
