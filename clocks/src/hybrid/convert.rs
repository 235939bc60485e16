//! Order-preserving conversions between hybrid logical clock (HLC) timestamps and NTP64 or UUIDv7.
//! An HLC timestamp is a microsecond of wall time and a logical counter within that microsecond.
//!
//! Both formats have binary fractions that are finer than a microsecond, so each microsecond spans
//! several of their values. A timestamp with counter 0 maps to the first of them, and higher
//! counters map to the values that follow.
//!
//! The reverse conversion rounds down, to the latest timestamp that is not after the NTP64 or UUID
//! value. So after a clock has observed such a value, its next timestamp converts to a greater one.

use super::Time;
use crate::WallTime;

const MICROS_PER_SECOND: u64 = 1_000_000;
const MICROS_PER_MILLI: u64 = 1_000;

const UUID_VERSION: u64 = 7;
const UUID_VARIANT: u64 = 0b10;
/// The counter takes the 16 bits after the variant field.
const UUID_COUNTER_SHIFT: u32 = 46;

impl<const LOGICAL: u32> Time<LOGICAL> {
    /// Converts to 32 bits of seconds and a 32-bit fraction, or returns `None` from 2^32 seconds on
    /// (the year 2106). The conversion is lossless and preserves the order.
    ///
    /// The epoch is unchanged, and is 1970 for the `NTP64` of uhlc and Zenoh. Timestamps in NTP
    /// packets count from 1900 and wrap in 2036, so they have no order; see `sync::ntp::Timestamp`.
    ///
    /// ```
    /// let time = <clocks::hybrid::Time>::from_bits(1_500_000 << 12 | 7);
    /// assert_eq!(time.to_ntp64(), Some(0x0000_0001_8000_0007));
    /// ```
    ///
    /// A microsecond spans only 4,294 NTP64 values, so this does not compile with more than 12
    /// logical bits.
    #[must_use]
    pub const fn to_ntp64(self) -> Option<u64> {
        const { assert!(LOGICAL <= 12, "NTP64 has room for 12 logical bits") };
        let wall = self.wall().as_micros();
        let seconds = wall / MICROS_PER_SECOND;
        if seconds >> 32 != 0 {
            return None;
        }

        // Round up to the first NTP64 value within the microsecond. The counter is added to that.
        let fraction = ((wall % MICROS_PER_SECOND) << 32).div_ceil(MICROS_PER_SECOND);
        Some((seconds << 32) | (fraction + self.logical()))
    }

    /// The inverse of [`to_ntp64`](Self::to_ntp64), or `None` beyond [`HORIZON`](Self::HORIZON).
    ///
    /// Two NTP64 values from another program that are within one microsecond may convert to the
    /// same timestamp, but their order is never reversed.
    #[must_use]
    pub const fn from_ntp64(ntp64: u64) -> Option<Self> {
        let seconds = ntp64 >> 32;
        let fraction = ntp64 & 0xffff_ffff;
        let micros = (fraction * MICROS_PER_SECOND) >> 32;
        // The counter is the distance from the first NTP64 value within that microsecond.
        let counter = fraction - (micros << 32).div_ceil(MICROS_PER_SECOND);
        let wall = WallTime::from_micros(seconds * MICROS_PER_SECOND + micros);
        Self::saturating_at(wall, counter)
    }

    /// This time as a UUID of version 7 (RFC 9562), or `None` from 2^48 milliseconds on. The epoch
    /// must be 1970. The UUIDs sort by time and then by `node`, and nothing is lost.
    ///
    /// `rand_a` holds the fraction of the millisecond (method 3 of section 6.2). `rand_b` holds 16
    /// bits of counter, 14 zeros and `node`. No bit is random, so the UUID can be guessed, and it
    /// is unique only if no other clock uses the same `node`.
    ///
    /// ```
    /// let time = <clocks::hybrid::Time>::from_bits(1_767_225_600_000_500 << 12 | 4);
    /// // The argument of `uuid::Uuid::from_u128`.
    /// assert_eq!(time.to_uuid_v7(3), Some(0x019b76da_a800_7800_8001_000000000003));
    /// ```
    #[must_use]
    pub const fn to_uuid_v7(self, node: u32) -> Option<u128> {
        let wall = self.wall().as_micros();
        let millis = wall / MICROS_PER_MILLI;
        if millis >> 48 != 0 {
            return None;
        }

        // Round up, so that the inverse, which rounds down, finds the same microsecond.
        let fraction = ((wall % MICROS_PER_MILLI) << 12).div_ceil(MICROS_PER_MILLI);
        // From the top bit down, `high` has the milliseconds (48 bits), the version (4) and the
        // fraction (12). `low` has the variant (2), the counter (16), zeros (14) and the node (32).
        let high = (millis << 16) | (UUID_VERSION << 12) | fraction;
        let low = (UUID_VARIANT << 62) | (self.logical() << UUID_COUNTER_SHIFT) | node as u64;
        Some(((high as u128) << 64) | low as u128)
    }

    /// The inverse of [`to_uuid_v7`](Self::to_uuid_v7), or `None` for another kind of UUID and
    /// beyond [`HORIZON`](Self::HORIZON).
    ///
    /// Two UUIDs from another program that are within one millisecond may convert to the same
    /// timestamp, but their order is never reversed.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "each half has 64 bits")]
    pub const fn from_uuid_v7(uuid: u128) -> Option<Self> {
        // `to_uuid_v7` describes the bit layout.
        let high = (uuid >> 64) as u64;
        let low = uuid as u64;
        if (high >> 12) & 15 != UUID_VERSION || low >> 62 != UUID_VARIANT {
            return None;
        }

        let millis = high >> 16;
        let fraction = high & 0xfff;
        let micros = (fraction * MICROS_PER_MILLI) >> 12;
        // Another program's fraction may lie between two microseconds. Such a UUID sorts after
        // every counter value of the earlier microsecond, so a non-zero `excess` saturates the
        // counter.
        let excess = fraction - (micros << 12).div_ceil(MICROS_PER_MILLI);
        let counter = (excess << 16) | ((low >> UUID_COUNTER_SHIFT) & 0xffff);
        let wall = WallTime::from_micros(millis * MICROS_PER_MILLI + micros);
        Self::saturating_at(wall, counter)
    }
}
