//! Encodes JSON values for keys and fingerprints.
//!
//! `Value::to_string` is not stable enough to store. Any crate in the build can change its output by enabling
//! `serde_json`'s `preserve_order` or `arbitrary_precision` feature.

use std::borrow::Cow;

use serde_json::{Number, Value};

use super::encoding::Precision;

/// Returns whether `serde_json` was built with `arbitrary_precision`.
pub(super) fn has_arbitrary_precision() -> bool {
    Number::from_u128(u128::MAX).is_some()
}

/// Returns the text of a string or an integer. No other value can be part of a key.
///
/// A key is never rounded, because two ids could then collide.
pub(super) fn key_text(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) => Some(Cow::Borrowed(text)),
        Value::Number(number) => Some(number.to_string()).filter(|text| is_integer(text)).map(Cow::Owned),
        _ => None,
    }
}

/// Returns the text that the equivalent Rust value has, so that typed and untyped fields get the same fingerprint.
///
/// Returns `None` if the value needs [`write_canonical`]. That includes `"5"`, which must differ from `5`.
pub(super) fn fingerprint_text(value: &Value, precision: Precision) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) if is_integer(text) || text.parse::<bool>().is_ok() => None,
        Value::Bool(flag) => Some(Cow::Owned(flag.to_string())),
        Value::Number(number) => Some(number_text(number, precision)).filter(|text| is_integer(text)).map(Cow::Owned),
        _ => key_text(value),
    }
}

/// Writes a value with sorted object keys, length-prefixed strings and normalized numbers.
pub(super) fn write_canonical(value: &Value, precision: Precision, output: &mut dyn FnMut(&[u8])) {
    match value {
        Value::Null => output(b"null"),
        Value::Bool(true) => output(b"true"),
        Value::Bool(false) => output(b"false"),
        Value::Number(number) => {
            let text = number_text(number, precision);
            output(normalize_float(&text).unwrap_or(text).as_bytes());
        }
        Value::String(text) => write_string(text, output),
        Value::Array(items) => {
            output(b"[");
            for item in items {
                write_canonical(item, precision, output);
                output(b",");
            }
            output(b"]");
        }
        Value::Object(object) => {
            let mut entries: Vec<_> = object.iter().collect();
            entries.sort_unstable_by_key(|&(name, _)| name);
            output(b"{");
            for (name, item) in entries {
                write_string(name, output);
                write_canonical(item, precision, output);
                output(b",");
            }
            output(b"}");
        }
    }
}

fn number_text(number: &Number, precision: Precision) -> String {
    // By default, `serde_json` reads every other number as a float, including `-0`.
    let is_64_bit_integer = number.is_u64() || number.as_i64().is_some_and(i64::is_negative);
    if precision == Precision::Rounded
        && !is_64_bit_integer
        && let Some(rounded) = number.as_f64().and_then(Number::from_f64)
    {
        return rounded.to_string();
    }
    number.to_string()
}

fn write_string(text: &str, output: &mut dyn FnMut(&[u8])) {
    output(format!("s{}:", text.len()).as_bytes());
    output(text.as_bytes());
}

fn is_integer(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
}

/// Rewrites a float as its significant digits and an exponent: `1.50` and `0.15E+1` both become `15e-1`.
///
/// Returns `None` for an integer, or if the exponent overflows.
fn normalize_float(text: &str) -> Option<String> {
    if is_integer(text) {
        return None;
    }
    let (sign, unsigned) = text.split_at(usize::from(text.starts_with('-')));
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));

    let digits = format!("{whole}{fraction}");
    let significant = digits.trim_matches('0');
    if significant.is_empty() {
        return Some("0e0".to_owned());
    }
    let trailing_zeros = digits.len() - digits.trim_end_matches('0').len();
    let exponent: isize = exponent.parse().ok()?;
    let exponent = exponent.checked_add_unsigned(trailing_zeros)?.checked_sub_unsigned(fraction.len())?;
    Some(format!("{sign}{significant}e{exponent}"))
}

#[cfg(test)]
mod tests {
    use super::normalize_float;

    #[test]
    fn spellings_of_a_float_are_normalized() {
        let cases = [
            (["1.5", "1.50", "0.15E+1"], "15e-1"),
            (["1e21", "1e+21", "1000.0e18"], "1e21"),
            (["-0.0102", "-1.02e-2", "-102e-4"], "-102e-4"),
            (["0.0", "-0.0", "0e9"], "0e0"),
        ];
        for (spellings, expected) in cases {
            for spelling in spellings {
                assert_eq!(normalize_float(spelling).as_deref(), Some(expected), "{spelling}");
            }
        }
    }
}
