//! Formats floating-point numbers as Redis does, for the scores of sorted sets and for Lua scripts.
//!
//! Redis and Lua use C's `%g`, for which Rust's formatting has no equivalent.

/// Formats a number with at most `digits` significant digits, like C's `%g`.
pub fn decimal(number: f64, digits: usize) -> String {
    // A whole number of at most 14 digits is printed as an integer.
    if number.fract() == 0.0 && number.abs() < 1e14 {
        return (number as i64).to_string();
    }

    // Rounding can raise the exponent, so take it from the rounded text.
    let scientific = format!("{number:.*e}", digits - 1);
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        // The number is infinite or NaN.
        return scientific.to_lowercase();
    };
    let trim_zeros = |text: &str| {
        if text.contains('.') {
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        } else {
            text.to_owned()
        }
    };

    // As in C, fixed notation is used if the exponent is at least -4 and less than `digits`.
    let exponent: isize = exponent.parse().unwrap_or_default();
    // The number of decimals is `digits - 1 - exponent`, or `None` if that would be negative.
    match (digits - 1).checked_add_signed(-exponent) {
        Some(decimals) if exponent >= -4 => trim_zeros(&format!("{number:.decimals$}")),
        _ => format!("{}e{exponent:+03}", trim_zeros(mantissa)),
    }
}
