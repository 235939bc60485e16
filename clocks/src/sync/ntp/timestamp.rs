//! The 64-bit NTP timestamp, which wraps every 136 years.
//!
//! This is the format of the timestamps in a [`Packet`](super::Packet). It converts to and from
//! [`WallTime`], which counts microseconds since 1970. `[Mills10]` is RFC 5905.

use crate::{BufferTooSmall, Canonical, DecodeError, Duration, WallTime};

/// From the NTP epoch (1900) to the epoch of [`WallTime`] (1970): 70 years with 17 leap days.
const SECS_1900_TO_1970: u64 = (70 * 365 + 17) * 86_400;

const MICROS_PER_SEC: u64 = 1_000_000;

/// An NTP timestamp: 32 bits of seconds since 1900, and a 32-bit fraction in units of about 233 ps.
///
/// It wraps on 7 February 2036 and every 136 years after that; each such period is an *era*
/// [Mills10 §6]. So timestamps have no order, only a wrapping difference
/// ([`since`](Timestamp::since)). Converting one to a [`WallTime`] needs a *pivot*: a time known to
/// be earlier, which selects the era.
///
/// ```
/// use clocks::WallTime;
/// use clocks::sync::ntp::Timestamp;
///
/// let after_the_wrap = Timestamp::from_bits(5 << 32);
/// let wall = after_the_wrap.wall(WallTime::EPOCH);
/// assert_eq!(wall.as_micros(), 2_085_978_501_000_000); // 7 February 2036, 06:28:21
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Timestamp(u64);

impl Timestamp {
    /// The zero timestamp, which a sender uses if it does not know the time.
    pub const UNKNOWN: Self = Self(0);

    /// Creates a timestamp from its wire representation.
    #[inline]
    #[must_use]
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// The wire representation.
    #[inline]
    #[must_use]
    pub const fn to_bits(self) -> u64 {
        self.0
    }

    /// Converts a wall time. It rounds up, so that [`wall`](Timestamp::wall) returns the same
    /// microsecond.
    #[must_use]
    pub const fn at(wall: WallTime) -> Self {
        let secs = wall.as_micros() / MICROS_PER_SEC;
        let micros = wall.as_micros() % MICROS_PER_SEC;
        // The shift drops the era number.
        let secs = secs.wrapping_add(SECS_1900_TO_1970) << 32;
        Self(secs | (micros << 32).div_ceil(MICROS_PER_SEC))
    }

    /// The first wall time with this timestamp at or after the whole second of `pivot`.
    ///
    /// The result is rounded down to a microsecond, and saturates at [`WallTime::MAX`].
    ///
    /// A time before the pivot is read as 136 years later, and a clock that never steps back does
    /// not recover from that. So the pivot must also precede the wrong times that a server may
    /// report, as when it boots in 1970. [`WallTime::EPOCH`] does, and works until February 2106.
    #[must_use]
    pub const fn wall(self, pivot: WallTime) -> WallTime {
        let pivot_secs = pivot.as_micros() / MICROS_PER_SEC;
        // The seconds since the pivot. The next line reduces them modulo one era.
        let secs = (self.0 >> 32).wrapping_sub(pivot_secs.wrapping_add(SECS_1900_TO_1970));
        let secs = pivot_secs.saturating_add(secs & 0xffff_ffff);
        let micros = ((self.0 & 0xffff_ffff) * MICROS_PER_SEC) >> 32;
        WallTime::from_micros(secs.saturating_mul(MICROS_PER_SEC).saturating_add(micros))
    }

    /// The time since `earlier`, rounded down to a microsecond, or `None` if it is negative. The
    /// two are assumed to be less than half an era apart.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Option<Duration> {
        let units = self.0.wrapping_sub(earlier.0);
        // A difference of half an era or more is a negative one that has wrapped.
        if units > u64::MAX / 2 {
            return None;
        }
        let micros = ((units & 0xffff_ffff) * MICROS_PER_SEC) >> 32;
        Some(Duration::from_micros(
            (units >> 32) * MICROS_PER_SEC + micros,
        ))
    }
}

impl Canonical for Timestamp {
    const LEN_MAX: usize = u64::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.0.put(buffer)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (bits, rest) = Canonical::take(bytes)?;
        Ok((Self(bits), rest))
    }
}
