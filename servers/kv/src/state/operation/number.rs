//! Parses and adds numbers in the text form that clients use.
//!
//! Strings and hash fields store numbers as text. The command parsers use these functions for
//! arguments, and every replica uses them to apply `INCR`, `INCRBYFLOAT` and their hash variants.

use crate::base::version::Version;

/// The maximum number of decimal places in a sum.
const DECIMALS_MAX: usize = 17;
/// The number 1 in fixed point, which counts in units of the last decimal place.
const ONE: u128 = 10_u128.pow(DECIMALS_MAX as u32);

/// Parses an integer as strictly as Redis: no plus sign, no leading zeros, no spaces.
pub fn integer(text: &[u8]) -> Option<i64> {
    let digits = text.trim_prefix(b"-");
    let is_canonical = match digits {
        // Redis refuses `-0`.
        [b'0'] => text.len() == 1,
        // An `i64` has at most 19 digits. `parse` below catches the remaining overflows.
        [b'1'..=b'9', rest @ ..] => rest.len() < 19 && rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    let text = is_canonical
        .then(|| core::str::from_utf8(text).ok())
        .flatten()?;
    text.parse().ok()
}

/// Parses a decimal number, which may have an exponent or be infinite, but must not be NaN.
pub fn decimal(text: &[u8]) -> Option<f64> {
    let number: f64 = core::str::from_utf8(text).ok()?.parse().ok()?;
    (!number.is_nan()).then_some(number)
}

/// An operand of `INCRBYFLOAT`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Decimal {
    float: f64,
    /// The number in fixed point, if it fits. Numbers up to 10^21 do.
    fixed: Option<i128>,
}

impl Decimal {
    /// Parses the same texts as [`decimal`].
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        Some(Self {
            float: decimal(text)?,
            fixed: str::from_utf8(text).ok().and_then(fixed_point),
        })
    }
}

/// Converts a valid decimal number to fixed point, and rounds half away from zero. Returns `None`
/// if it is too large or has too many digits.
fn fixed_point(text: &str) -> Option<i128> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits: i128 = [whole, fraction].concat().parse().ok()?;
    let places = i64::try_from(fraction.len()).ok()? - i64::from(exponent.parse::<i32>().ok()?);

    let shift = DECIMALS_MAX as i64 - places;
    let power = 10_i128.checked_pow(shift.unsigned_abs().try_into().ok()?)?;
    if shift >= 0 {
        digits.checked_mul(power)
    } else {
        Some(digits.checked_add(digits.signum() * power / 2)? / power)
    }
}

/// Returns the sum as text, or `None` if it is not finite. `version` is that of the log: all
/// replicas must get the result that the entry had when it was written.
pub(crate) fn decimal_sum(one: Decimal, other: Decimal, version: Version) -> Option<String> {
    let fixed = one.fixed.zip(other.fixed);
    let exact = fixed.and_then(|(one, other)| one.checked_add(other));
    let Some(sum) = exact.filter(|_| version >= Version::EIGHTH) else {
        return float_sum(one.float, other.float);
    };

    let sign = if sum < 0 { "-" } else { "" };
    let (whole, fraction) = (sum.unsigned_abs() / ONE, sum.unsigned_abs() % ONE);
    let text = format!("{sign}{whole}.{fraction:0DECIMALS_MAX$}");
    Some(text.trim_end_matches('0').trim_end_matches('.').to_owned())
}

/// Adds with the 16 digits of a float. The sum is rounded to the decimal places of the more precise
/// operand, so that 0.1 and 0.2 make 0.3.
fn float_sum(one: f64, other: f64) -> Option<String> {
    let decimals = |number: f64| {
        let text = number.to_string();
        text.split_once('.').map_or(0, |(_, digits)| digits.len())
    };
    let decimals = decimals(one).max(decimals(other)).min(DECIMALS_MAX);
    let sum: f64 = format!("{:.decimals$}", one + other).parse().ok()?;
    // Adding zero turns a negative zero into a positive one.
    sum.is_finite().then(|| (sum + 0.0).to_string())
}

#[test]
fn sums_are_exact_from_the_eighth_version_on_and_earlier_ones_keep_their_result() {
    for line in [
        // The operands, the sum, and the sum in earlier versions.
        "12345678901234567 2 12345678901234569 12345678901234570",
        "12345678901234569 .5 12345678901234569.5 12345678901234568",
        "9223372036854775807 +1 9223372036854775808 9223372036854776000",
        "-1E17 -1. -100000000000000001 -100000000000000000",
        "0.1 0.2 0.3 0.3",
        "5.0e3 2.0e+2 5200 5200",
        "0.25 -1 -0.75 -0.75",
        "-0 -0.0 0 0",
        "0 -1.5e-17 -0.00000000000000002 -0.00000000000000002",
        "1 1e-300 1 1",
        "1e21 1e21 2000000000000000000000 2000000000000000000000",
        "1e25 1 10000000000000000000000000 10000000000000000000000000",
    ] {
        let words = Vec::from_iter(line.split(' '));
        let [one, other] = [0, 1].map(|at| Decimal::parse(words[at].as_bytes()).unwrap());
        let sums = [Version::EIGHTH, Version::SEVENTH].map(|it| decimal_sum(one, other, it));
        assert_eq!(sums.map(Option::unwrap), words[2..], "{line}");
    }
}
