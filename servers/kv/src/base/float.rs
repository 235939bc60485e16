//! Floating-point numbers as text, for scores and scripts.

/// Formats a number with at most `digits` digits, like C's `%g`.
pub fn decimal(number: f64, digits: usize) -> String {
    if number.fract() == 0.0 && number.abs() < 1e14 {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:.*e}", digits - 1);
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return scientific.to_lowercase();
    };
    let trim = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    let exponent: isize = exponent.parse().unwrap_or_default();
    match (digits - 1).checked_add_signed(-exponent) {
        Some(decimals) if exponent >= -4 => trim(&format!("{number:.decimals$}")),
        _ => format!("{}e{exponent:+03}", trim(mantissa)),
    }
}
