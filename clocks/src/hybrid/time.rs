//! The timestamp of a hybrid logical clock (HLC): physical time and a logical counter, packed into
//! a `u64`.
//!
//! The clocks of the [parent module](super) issue these timestamps. This file has only their bit
//! layout and their encoding.

use crate::{BufferTooSmall, Canonical, DecodeError, WallTime};

/// An HLC timestamp: microseconds of [`WallTime`] in the high bits, and a logical counter in the
/// low `LOGICAL` bits.
///
/// The counter orders events within one microsecond. Timestamps sort as integers, and so do their
/// encodings.
///
/// `LOGICAL` trades range for throughput. All processes that exchange or read timestamps must use
/// the same value:
///
/// | `LOGICAL` | stamps per microsecond | [`HORIZON`](Time::HORIZON), after the epoch |
/// |---:|---:|---:|
/// | 4 | 16 | 36,534 years |
/// | 8 | 256 | 2,283 years |
/// | 10 | 1,024 | 570 years |
/// | 12 | 4,096 | 142 years |
/// | 14 | 16,384 | 35 years, so not with the epoch of 1970 |
/// | 16 | 65,536 | 8 years, for groups that use their creation as the epoch |
///
/// A value outside `1..=16` does not compile:
///
/// ```compile_fail,E0080
/// let time = clocks::hybrid::Time::<17>::from_bits(0);
/// ```
///
/// ```
/// use clocks::{WallTime, hybrid::Time};
///
/// let time = <Time>::from_bits(258 << 12 | 7);
/// assert_eq!((time.wall(), time.logical()), (WallTime::from_micros(258), 7));
/// ```
///
/// Rust does not apply the default of 12 during type inference. Where no signature or field names
/// the type, write `<Time>::from_bits` or `Hlc::new(limits)`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Time<const LOGICAL: u32 = 12>(u64);

impl<const LOGICAL: u32> Time<LOGICAL> {
    /// `LOGICAL` with a compile-time range check. Accessors use it too, because `serde` can create
    /// a value without calling a constructor.
    const SHIFT: u32 = {
        assert!(LOGICAL >= 1 && LOGICAL <= 16, "1 to 16 logical bits");
        LOGICAL
    };

    /// The largest logical counter, which is also the mask of its bits.
    pub(super) const COUNTER_MAX: u64 = (1 << Self::SHIFT) - 1;

    /// The minimum timestamp. No clock issues it.
    pub const ZERO: Self = Self::from_bits(0);

    /// The latest wall time that a timestamp with `LOGICAL` counter bits can represent.
    pub const HORIZON: WallTime = Self::from_bits(u64::MAX).wall();

    /// The inverse of [`bits`](Time::bits). Every `u64` is a valid timestamp.
    #[inline]
    #[must_use]
    pub const fn from_bits(bits: u64) -> Self {
        // Naming the constant triggers its range check.
        let _: u32 = Self::SHIFT;
        Self(bits)
    }

    /// The first timestamp of the microsecond `wall`, or `None` beyond [`HORIZON`](Time::HORIZON).
    ///
    /// Every smaller timestamp was issued when its issuer's physical clock was before `wall`.
    #[inline]
    #[must_use]
    pub const fn first_at(wall: WallTime) -> Option<Self> {
        if wall.as_micros() > Self::HORIZON.as_micros() {
            return None;
        }
        Some(Self(wall.as_micros() << Self::SHIFT))
    }

    /// The timestamp with these parts, with the counter capped at its maximum. Returns `None` if
    /// `wall` is beyond the horizon.
    pub(super) const fn saturating_at(wall: WallTime, counter: u64) -> Option<Self> {
        match Self::first_at(wall) {
            Some(first) if counter <= Self::COUNTER_MAX => Some(Self(first.0 | counter)),
            Some(first) => Some(Self(first.0 | Self::COUNTER_MAX)),
            None => None,
        }
    }

    /// The packed integer, which has the same order.
    #[inline]
    #[must_use]
    pub const fn bits(self) -> u64 {
        self.0
    }

    /// The physical part, `l` in `[Kulkarni14]`. It is never behind the issuer's physical clock.
    #[inline]
    #[must_use]
    pub const fn wall(self) -> WallTime {
        WallTime::from_micros(self.0 >> Self::SHIFT)
    }

    /// The counter within the microsecond, `c` in `[Kulkarni14]`.
    #[inline]
    #[must_use]
    pub const fn logical(self) -> u64 {
        self.0 & Self::COUNTER_MAX
    }
}

/// Encodes as 8 big-endian bytes, which sort in the same order as the timestamps.
impl<const LOGICAL: u32> Canonical for Time<LOGICAL> {
    const LEN_MAX: usize = u64::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.0.put(buffer)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (bits, rest) = Canonical::take(bytes)?;
        Ok((Self::from_bits(bits), rest))
    }
}
