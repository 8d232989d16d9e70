//! Converts a decimal number to a whole number of smaller units.

/// Parses a number, multiplies it by `10^scale` and drops the remaining fraction.
pub(super) fn parse(text: &str, scale: usize) -> Option<i64> {
    if text.contains(['e', 'E']) { from_float(text.parse().ok()?, scale) } else { shift_point(text, scale) }
}

/// Multiplies a float by `10^scale` and drops the remaining fraction.
pub(super) fn from_float(float: f64, scale: usize) -> Option<i64> {
    // Multiplying the float itself would add a rounding error. `Display` never writes an exponent.
    shift_point(&float.to_string(), scale)
}

fn shift_point(text: &str, scale: usize) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if whole.parse::<i64>().is_err() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    // Pads or truncates the fraction to `scale` digits.
    format!("{whole}{fraction:0<scale$.scale$}").parse().ok()
}
