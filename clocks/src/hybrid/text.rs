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
use core::str::FromStr;

use super::{Stamp, Time};
use crate::WallTime;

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
        let wall = self.wall().as_micros();
        let counter = self.logical();
        write!(f, "{wall:0wall_width$}-{counter:0counter_width$}")
    }
}

impl<const LOGICAL: u32> FromStr for Time<LOGICAL> {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let (wall, counter) = split(text, b'-').ok_or(ParseError::Malformed)?;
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
        let (time, id) = split(text, b'@').ok_or(ParseError::Id)?;
        let time = time.parse()?;
        let id = id.parse().map_err(|_| ParseError::Id)?;
        Ok(Self { time, id })
    }
}

/// Like `str::split_once`, which is avoided because it would link in code that can panic.
fn split(text: &str, separator: u8) -> Option<(&str, &str)> {
    let at = text.bytes().position(|byte| byte == separator)?;
    Some((text.get(..at)?, text.get(at + 1..)?))
}

/// Parses ASCII digits. Unlike `str::parse`, it rejects a leading `+`.
fn parse_decimal(digits: &str) -> Result<u64, ParseError> {
    if digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return Err(ParseError::Malformed);
    }
    // The low four bits of an ASCII digit are its value.
    let append_digit =
        |sum: u64, digit: u8| sum.checked_mul(10)?.checked_add(u64::from(digit & 15));
    digits
        .bytes()
        .try_fold(0, append_digit)
        .ok_or(ParseError::OutOfRange)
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
