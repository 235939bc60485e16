//! The scores of sorted sets. They are parsed and printed as in Redis 7.0, which uses `strtod` and
//! `%.17g`.
//!
//! Scores are keys of a tree, so they need a total order, which `f64` lacks. A [`Score`] therefore
//! stores the float's bits, rearranged to compare as integers. Every replica parses the scores of a
//! `ZADD` from the log, so parsing must give the same result on all platforms.

use resp::Protocol;
use resp::encode::Encoder;

use crate::base::budget::ITEM;
use crate::base::float;
use crate::state::operation::{DecodeError, Layout, decimal};
use crate::state::store::Footprint;

/// The sign bit of an `f64`.
const SIGN: u64 = 1 << 63;

/// A double that is neither NaN nor a negative zero, stored as an integer with the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Score(u64);

impl Score {
    pub(super) const ZERO: Self = Self(SIGN);

    /// Converts a float to a score. Returns `None` for NaN.
    pub(super) fn new(value: f64) -> Option<Self> {
        // Adding zero takes the sign off a negative zero.
        let bits = (value + 0.0).to_bits();
        // Setting the sign bit puts the positive numbers above the negative ones. Inverting a
        // negative number makes a larger magnitude sort lower.
        (!value.is_nan()).then_some(Self(if bits < SIGN { bits | SIGN } else { !bits }))
    }

    /// The score as a float: the inverse of `new`.
    pub(super) fn value(self) -> f64 {
        f64::from_bits(if self.0 < SIGN {
            !self.0
        } else {
            self.0 ^ SIGN
        })
    }

    /// Parses a decimal or hexadecimal number. Refuses one that would be rounded to infinity or to
    /// zero.
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let (value, exponent_marker) = match decimal(text) {
            Some(value) => (value, b'e'),
            None => (hexadecimal(text)?, b'p'),
        };

        // Zero or infinity is the result of rounding if the mantissa has a nonzero digit. Stop at
        // an `i` too, because the `f` of `inf` is a hexadecimal digit.
        let mut mantissa = text
            .iter()
            .map(u8::to_ascii_lowercase)
            .take_while(|byte| ![exponent_marker, b'i'].contains(byte));
        let is_out_of_range = (value == 0.0 || value.is_infinite())
            && mantissa.any(|byte| byte.is_ascii_hexdigit() && byte != b'0');
        Self::new(value).filter(|_| !is_out_of_range)
    }

    /// Parses the end of a range, or an item for `SORT`. Unlike `parse`, it accepts an empty text
    /// (as 0), leading whitespace, and numbers that round to infinity or to zero.
    pub(super) fn parse_leniently(text: &[u8]) -> Option<Self> {
        let trimmed = text.trim_ascii_start();
        match text {
            [] => Some(Self::ZERO),
            _ => Self::new(decimal(trimmed).or_else(|| hexadecimal(trimmed))?),
        }
    }

    /// Formats the score as `%.17g` does.
    pub(super) fn text(self) -> String {
        float::decimal(self.value(), 17)
    }

    /// Writes the score as a reply.
    pub fn encode(self, encoder: &mut Encoder<'_>) {
        if encoder.spend(ITEM / 2) {
            encode_double(&self.text(), encoder);
        }
    }
}

/// Writes the text of a number as a string in RESP2, and as a double in RESP3.
pub(super) fn encode_double(text: &str, encoder: &mut Encoder<'_>) {
    match encoder.protocol() {
        Protocol::Resp2 => encoder.bulk(text.as_bytes()),
        Protocol::Resp3 => encoder.encoded(format!(",{text}\r\n").as_bytes()),
    }
}

impl Footprint for Score {
    fn footprint(&self) -> usize {
        8
    }
}

impl Layout<'_> for Score {
    fn put(&self, out: &mut Vec<u8>) {
        self.value().to_bits().put(out);
    }

    fn take(rest: &mut &[u8]) -> Result<Self, DecodeError> {
        let bits = u64::take(rest)?;
        // Refuse NaN and negative zero, so that each score has exactly one encoding.
        let score = Self::new(f64::from_bits(bits)).filter(|_| bits != SIGN);
        score.ok_or(DecodeError::Flags(bits.to_be_bytes()[0]))
    }
}

/// Parses a number such as `-0x1.8p3`, of at most 32 significant digits.
fn hexadecimal(text: &[u8]) -> Option<f64> {
    let (sign, rest) = core::str::from_utf8(text).ok()?.split_once(['x', 'X'])?;
    let sign = match sign {
        "0" | "+0" => 1.0,
        "-0" => -1.0,
        _ => return None,
    };

    let (digits, exponent) = rest.split_once(['p', 'P']).unwrap_or((rest, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    // The leading `+` makes the parser refuse another sign among the digits.
    let mantissa = u128::from_str_radix(&format!("+{whole}{fraction}"), 16).ok()?;
    // Each hexadecimal digit after the point shifts the value by four bits.
    let exponent = i64::from(exponent.parse::<i32>().ok()?) - 4 * fraction.len() as i64;

    // `powi` may differ between machines, so powers of two are built from their bits. Applying the
    // exponent in two halves lets the result reach the subnormal numbers. An `f64` stores its
    // exponent plus 1023, above 52 bits of mantissa.
    let power =
        |exponent: i64| f64::from_bits((exponent.clamp(-1022, 1023) + 1023).cast_unsigned() << 52);
    Some(sign * mantissa as f64 * power(exponent / 2) * power(exponent - exponent / 2))
}
