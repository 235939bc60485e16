//! Parses and adds numbers in the text form that clients use.
//!
//! Strings and hash fields store numbers as text. The command parsers use these functions for
//! arguments, and every replica uses them to apply `INCR`, `INCRBYFLOAT` and their hash variants.

/// The maximum number of decimal places in a sum.
const DECIMALS_MAX: usize = 17;

/// Parses an integer as strictly as Redis: no plus sign, no leading zeros, no spaces.
pub fn integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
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

/// Returns the sum as text, or `None` if it is not finite. The sum is rounded to the decimal places
/// of the more precise operand, so that 0.1 and 0.2 make 0.3.
pub(crate) fn decimal_sum(one: f64, other: f64) -> Option<String> {
    let decimals = |number: f64| {
        let text = number.to_string();
        text.split_once('.').map_or(0, |(_, digits)| digits.len())
    };
    let decimals = decimals(one).max(decimals(other)).min(DECIMALS_MAX);
    let sum: f64 = format!("{:.decimals$}", one + other).parse().ok()?;
    // Adding zero turns a negative zero into a positive one.
    sum.is_finite().then(|| (sum + 0.0).to_string())
}
