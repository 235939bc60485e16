//! The text form of hybrid timestamps, for JSON, URLs and logs.
//!
//! A [`Time`] exceeds 2^53, so JavaScript would round it as a JSON number. Its text is the
//! microseconds, a hyphen and the logical counter. Both numbers are padded with zeros, so texts
//! with the same number of counter bits (`LOGICAL`) sort in time order. A [`Stamp`] adds `@` and
//! its id, which is not padded.
//!
//! ```
//! use clocks::hybrid::{Stamp, Time};
//!
//! let time = <Time>::from_bits(1_767_225_600_000_123 << 12 | 7);
//! assert_eq!(time.to_string(), "1767225600000123-0007");
//! assert_eq!("1767225600000123-0007@3".parse(), Ok(Stamp { time, id: 3 }));
//! ```
//!
//! With the feature `serde`, write `#[serde(with = "clocks::hybrid::text")]` above a field of
//! either type. Without that attribute a time is serialised as a number.

use core::fmt;
use core::num::{IntErrorKind, ParseIntError};
use core::str::FromStr;

use super::{Stamp, Time};
use crate::WallTime;

/// The two numbers share 64 bits, so they have at most 21 digits. A buffer of whole words is
/// checked as UTF-8 several times faster.
const TEXT_BUFFER_BYTES: usize = 32;

/// Why a text is not a timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ParseError {
    /// The time is not two decimal numbers with a hyphen between them.
    Malformed,
    /// A number is too large for this number of logical bits. Parse with the writer's `LOGICAL`.
    OutOfRange,
    /// A stamp lacks its `@`, or the id failed to parse.
    Id,
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Malformed => "expected MICROSECONDS-COUNTER, such as 1767225600000123-0007",
            Self::OutOfRange => "the time does not fit: use the writer's number of logical bits",
            Self::Id => "expected `@` and a valid id after the time",
        })
    }
}

impl core::error::Error for ParseError {}

impl<const LOGICAL: u32> fmt::Display for Time<LOGICAL> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Pad each number to the width of its maximum, so that the texts sort in time order.
        let wall_width = const { Self::HORIZON.as_micros().ilog10() as usize + 1 };
        let counter_width = const { Self::COUNTER_MAX.ilog10() as usize + 1 };
        let mut buffer = [b'-'; TEXT_BUFFER_BYTES];
        let len = wall_width + 1 + counter_width;
        let wall = buffer.get_mut(..wall_width).ok_or(fmt::Error)?;
        write_decimal(self.wall().as_micros(), wall);
        let counter = buffer.get_mut(wall_width + 1..len).ok_or(fmt::Error)?;
        write_decimal(self.logical(), counter);
        let text = str::from_utf8(&buffer).ok().and_then(|it| it.get(..len));
        f.write_str(text.ok_or(fmt::Error)?)
    }
}

impl<const LOGICAL: u32> FromStr for Time<LOGICAL> {
    type Err = ParseError;

    #[inline]
    fn from_str(text: &str) -> Result<Self, ParseError> {
        // The counter is the shorter number, so search from the end.
        let hyphen = text.bytes().rposition(|byte| byte == b'-');
        let (wall, counter) = split_around(text, hyphen).ok_or(ParseError::Malformed)?;
        let wall = WallTime::from_micros(parse_decimal(wall)?);
        let counter = parse_decimal(counter)?;

        // A counter that had to be capped was out of range.
        let time = Self::saturating_at(wall, counter).filter(|time| time.logical() == counter);
        time.ok_or(ParseError::OutOfRange)
    }
}

impl<I: fmt::Display, const LOGICAL: u32> fmt::Display for Stamp<I, LOGICAL> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.time, self.id)
    }
}

impl<I: FromStr, const LOGICAL: u32> FromStr for Stamp<I, LOGICAL> {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let at_sign = text.bytes().position(|byte| byte == b'@');
        let (time, id) = split_around(text, at_sign).ok_or(ParseError::Id)?;
        let time = time.parse()?;
        let id = id.parse().map_err(|_| ParseError::Id)?;
        Ok(Self { time, id })
    }
}

/// The text before and after the byte at `separator`. `str::split_once` is avoided because it would
/// link in code that can panic.
#[inline]
fn split_around(text: &str, separator: Option<usize>) -> Option<(&str, &str)> {
    let at = separator?;
    Some((text.get(..at)?, text.get(at + 1..)?))
}

/// Fills `digits` with `number`, padded with zeros. `write!` takes twice as long for that.
#[inline]
fn write_decimal(mut number: u64, digits: &mut [u8]) {
    // Two digits share one wide division, and narrow ones are cheaper.
    let (first, pairs) = digits.as_rchunks_mut();
    for pair in pairs.iter_mut().rev() {
        let low = (number % 100) as u8;
        *pair = [b'0' + low / 10, b'0' + low % 10];
        number /= 100;
    }
    first.fill(b'0' + (number % 10) as u8);
}

/// Parses ASCII digits. Unlike `str::parse`, it rejects a leading `+`.
#[inline]
fn parse_decimal(digits: &str) -> Result<u64, ParseError> {
    if digits.starts_with('+') {
        return Err(ParseError::Malformed);
    }
    digits.parse().map_err(|error: ParseIntError| {
        // An overflow is reported at the first digit too many, whatever follows it.
        let is_number = digits.bytes().all(|digit| digit.is_ascii_digit());
        match error.kind() {
            IntErrorKind::PosOverflow if is_number => ParseError::OutOfRange,
            _ => ParseError::Malformed,
        }
    })
}

/// Serialises a timestamp as its text.
///
/// # Errors
///
/// Any error of the serialiser.
#[cfg(feature = "serde")]
pub fn serialize<T: fmt::Display, S: serde::Serializer>(
    timestamp: &T,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_str(timestamp)
}

/// Deserialises a timestamp from its text.
///
/// # Errors
///
/// Rejects anything but a valid string. That includes numbers, which may have been rounded.
#[cfg(feature = "serde")]
pub fn deserialize<'de, T: FromStr<Err = ParseError>, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    struct TextVisitor<T>(core::marker::PhantomData<T>);

    impl<T: FromStr<Err = ParseError>> serde::de::Visitor<'_> for TextVisitor<T> {
        type Value = T;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a hybrid timestamp as a string")
        }

        fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<T, E> {
            text.parse().map_err(E::custom)
        }
    }

    deserializer.deserialize_str(TextVisitor(core::marker::PhantomData))
}
