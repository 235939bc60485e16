//! Hybrid times that know how uncertain the clock was.

use super::Interval;
use crate::hybrid::Time;
use crate::{BufferTooSmall, Canonical, DecodeError, WallTime};

/// A hybrid time, and the latest that it can have been when it was minted.
///
/// A hybrid time alone orders causes and their effects. What happened without a message between them it orders by
/// clocks, and may be wrong. With the uncertainty one can tell which of those orders are certain, and a reader of
/// versioned data can tell which values it must not overlook.
///
/// # What it assumes
///
/// All who exchange stamps drive their [`hybrid::Clock`](crate::hybrid::Clock) with the **earliest** time of their
/// interval, and mint fewer than `2^LOGICAL` stamps in a microsecond. Then no hybrid time is ahead of the truth,
/// messages only carry the truth along, and the moment of minting lies between the stamp's own time and `latest`.
///
/// ```
/// use clocks::bounded::{Interval, Read, Stamp};
/// use clocks::{Duration, WallTime, hybrid};
///
/// let limits = hybrid::Limits {
///     accept_ahead: Duration::from_millis(10),
///     mint_ahead: Duration::from_millis(10),
/// };
/// let mut clock: hybrid::Clock = hybrid::Clock::new(limits);
/// let now = Interval::around(WallTime::from_micros(50_000), Duration::from_micros(2_000));
/// let reader = Stamp::new(clock.tick(now.earliest())?, now).expect("no peer's clock is ahead");
///
/// // Somebody's write has the time 49,000. It may have been finished before this reader began.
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
    /// Not before the wall time of `time`.
    latest: WallTime,
}

impl<const LOGICAL: u32> Stamp<LOGICAL> {
    /// The stamp of an event that the hybrid clock gave `time` when it was `now`.
    ///
    /// `None` if `time` is certainly in the future: somebody's clock is ahead of the truth, and its stamps came here.
    /// No stamp of it would be certain about anything.
    #[inline]
    #[must_use]
    pub const fn new(time: Time<LOGICAL>, now: Interval) -> Option<Self> {
        Self::from_parts(time, now.latest())
    }

    /// What orders it among all stamps, causes first.
    #[inline]
    #[must_use]
    pub const fn time(self) -> Time<LOGICAL> {
        self.time
    }

    /// The latest that it can have been.
    #[inline]
    #[must_use]
    pub const fn latest(self) -> WallTime {
        self.latest
    }

    /// Whether it was certainly minted before the other, wherever that was. Two stamps of which neither is before the
    /// other have only the order of their causes.
    #[inline]
    #[must_use]
    pub const fn definitely_before(self, other: Self) -> bool {
        self.latest.as_micros() < other.time.wall().as_micros()
    }

    /// Whether it was certainly minted after the other.
    #[inline]
    #[must_use]
    pub const fn definitely_after(self, other: Self) -> bool {
        other.definitely_before(self)
    }

    /// What a reader with this stamp must do with a value that was `written` then.
    ///
    /// It sees all that has an earlier time than its own, and nothing later. But a value that is later only within the
    /// uncertainty may have been finished, and known to whoever asks, before the reader began. To miss it would be to
    /// read the past. So the reader starts over at the time of that value.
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

    #[inline]
    const fn from_parts(time: Time<LOGICAL>, latest: WallTime) -> Option<Self> {
        if time.wall().as_micros() > latest.as_micros() {
            return None;
        }
        Some(Self { time, latest })
    }
}

/// Whether a value belongs to what a reader sees.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Read<const LOGICAL: u32 = 12> {
    /// It is part of the past that the reader sees.
    Visible,
    /// Nobody knows whether it was there first: read everything again with this stamp. Its uncertainty ends where that
    /// of the first one did, so that it becomes narrower each time and the restarts come to an end.
    Restart(Stamp<LOGICAL>),
    /// It was written after the reader began: leave it out.
    Invisible,
}

/// The hybrid time, then the latest: 16 bytes, which sort as stamps do.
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

/// What a [`Stamp`] looks like outside, where nothing is certain about it.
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
            .ok_or("a stamp cannot have been minted before its own time")
    }
}
