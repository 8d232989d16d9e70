//! Writes and reads the JSON of replay values.
//!
//! A value can hold secrets, and the errors of serde and of users' types quote the values that they reject. So no such
//! error leaves this module; see [`describe`].

use std::any::type_name;
use std::fmt::Write as _;
use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::ser::{CompactFormatter, Formatter};

use super::lossy::{loses_member, repeats_name};
use super::renamed::seems_renamed;
use super::round_trip::from_json;
use crate::claim::Claim;
use crate::error::{Error, MAX_VALUE_DEPTH, MAX_VALUE_SIZE};

/// Returns the text to store for a value. Returns `None`, and logs a warning, if it loses a member when it is read back.
///
/// That is not an error, because it can depend on data that a client chooses, and then each retry would fail too.
pub(crate) fn encode<T: Serialize + DeserializeOwned>(claim: &Claim, value: &T) -> sqlx::Result<Option<String>> {
    let mut json = Vec::new();
    let mut depth = 0;
    let written = value.serialize(&mut serde_json::Serializer::with_formatter(&mut json, DepthLimit(&mut depth)));
    if depth > MAX_VALUE_DEPTH || json.len() > MAX_VALUE_SIZE {
        return Err(Error::ValueTooLarge { bytes: json.len() }.into());
    }
    written.map_err(|error| encode_error::<T>("cannot be written as JSON", &error))?;

    let json = String::from_utf8_lossy(&json);
    let escaped = escape_non_ascii(&json);
    let is_lossy = match from_json::<T>(&escaped) {
        Ok(copy) => loses_member(&json, &copy),
        // A flattened key has a field's name, and holds another type than the field.
        Err(_) if repeats_name(&json) => true,
        // Any other value that cannot be read back should fail now, and not when a duplicate arrives.
        Err(error) => {
            let problem =
                "cannot be read back from its own JSON, as happens with NaN or a field that is never serialized";
            return Err(encode_error::<T>(problem, &error));
        }
    };
    if is_lossy {
        tracing::warn!(
            claim.consumer,
            claim.sender,
            claim.key,
            expected = type_name::<T>(),
            "the value is not stored, because it loses a member when it is read back, so a repeat gets `Duplicate`; \
             look for a flattened key with a field's name, a key or field with the name of an enum's `tag`, or an untagged \
             enum with an earlier variant that also fits. Before you change the type, read \"Changing the value\" in \
             `idempotent_runtime::guide::http`"
        );
        return Ok(None);
    }
    Ok(Some(escaped))
}

/// Reads a stored value. Returns `None`, and logs a warning, if it does not have the type `T`.
pub(crate) fn decode<T: Serialize + DeserializeOwned>(claim: &Claim, json: &str) -> Option<T> {
    let warn = |error: &String| {
        tracing::warn!(
            claim.consumer,
            claim.sender,
            claim.key,
            expected = type_name::<T>(),
            error,
            "the stored value has another type, so the outcome is `Duplicate`; make the type read its old JSON again, as \
             \"Changing the value\" in `idempotent_runtime::guide::http` describes"
        );
    };
    read_stored(json).inspect_err(warn).ok()
}

/// The error is a description that has no part of the value.
fn read_stored<T: Serialize + DeserializeOwned>(json: &str) -> Result<T, String> {
    // It names no member, because a name can be a map's key.
    const RENAMED: &str = "a field is missing, and an unknown member is stored; if the field was renamed, give it its old \
                           name as a serde `alias`";
    let value = from_json(json).map_err(|error| describe(&error))?;
    if seems_renamed(json, &value) { Err(RENAMED.to_owned()) } else { Ok(value) }
}

/// `Disposition::of` tells this error from that of a bound value by the type of its source.
fn encode_error<T>(problem: &str, error: &serde_json::Error) -> sqlx::Error {
    let text = format!("the `{}` to replay {problem} ({})", type_name::<T>(), describe(error));
    sqlx::Error::Encode(Box::new(<serde_json::Error as serde::ser::Error>::custom(text)))
}

/// Describes an error without any part of the value.
fn describe(error: &serde_json::Error) -> String {
    const WITHHELD: &str = "serde's message is left out, because it may quote the value";
    if error.is_syntax() || error.is_eof() {
        // These have fixed texts.
        error.to_string()
    } else if error.line() == 0 {
        WITHHELD.to_owned()
    } else {
        format!("rejected at line {}, column {}; {WITHHELD}", error.line(), error.column())
    }
}

/// Writes compact JSON, and counts the arrays and objects that are open.
///
/// It fails at the first level above [`MAX_VALUE_DEPTH`]. Checking the finished text would be too late, because
/// serialization is recursive and could overflow the stack.
struct DepthLimit<'a>(&'a mut usize);

impl DepthLimit<'_> {
    fn enter(&mut self) -> io::Result<()> {
        *self.0 += 1;
        if *self.0 > MAX_VALUE_DEPTH { Err(io::ErrorKind::InvalidData.into()) } else { Ok(()) }
    }
}

impl Formatter for DepthLimit<'_> {
    fn begin_array<W: io::Write + ?Sized>(&mut self, writer: &mut W) -> io::Result<()> {
        self.enter()?;
        CompactFormatter.begin_array(writer)
    }

    fn end_array<W: io::Write + ?Sized>(&mut self, writer: &mut W) -> io::Result<()> {
        *self.0 -= 1;
        CompactFormatter.end_array(writer)
    }

    fn begin_object<W: io::Write + ?Sized>(&mut self, writer: &mut W) -> io::Result<()> {
        self.enter()?;
        CompactFormatter.begin_object(writer)
    }

    fn end_object<W: io::Write + ?Sized>(&mut self, writer: &mut W) -> io::Result<()> {
        *self.0 -= 1;
        CompactFormatter.end_object(writer)
    }
}

/// Makes JSON independent of the connection's character set. The result is at most three times as long.
fn escape_non_ascii(json: &str) -> String {
    if json.is_ascii() {
        return json.to_owned();
    }
    let mut escaped = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        if let Ok(ascii @ 0..128) = u8::try_from(unit) {
            escaped.push(char::from(ascii));
        } else {
            // Writing to a `String` cannot fail.
            let _ = write!(escaped, "\\u{unit:04x}");
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    //! Pins the JSON that is stored for a replay value.

    use std::collections::BTreeMap;
    use std::fmt::Debug;

    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Serialize};

    use super::{decode, encode};
    use crate::value::tests::claim;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Receipt {
        Declined,
        Paid { id: u8, cents: Option<u8> },
    }

    #[track_caller]
    fn assert_stored<T: Serialize + DeserializeOwned + Debug + PartialEq>(value: T, json: &str) {
        assert_eq!(encode(&claim(), &value).unwrap().unwrap(), json);
        assert_eq!(decode(&claim(), json), Some(value));
    }

    #[test]
    fn a_value_is_compact_json() {
        assert_stored((), "null");
        assert_stored(None::<u8>, "null");
        assert_stored(Some(true), "true");
        assert_stored((i64::MIN, u128::MAX), "[-9223372036854775808,340282366920938463463374607431768211455]");
        assert_stored([1.0, 0.1 + 0.2, 5e-324], "[1.0,0.30000000000000004,5e-324]");
        assert_stored(BTreeMap::from([(1, vec![]), (2, vec![3_u8, 4])]), r#"{"1":[],"2":[3,4]}"#);
        assert_stored(Receipt::Declined, r#""Declined""#);
        assert_stored(Receipt::Paid { id: 7, cents: None }, r#"{"Paid":{"id":7,"cents":null}}"#);
        assert_eq!(encode(&claim(), &Some(f64::INFINITY)).unwrap().unwrap(), "null");
    }

    #[test]
    fn text_is_escaped_from_the_first_character_beyond_ascii() {
        for (text, json) in [
            ("\0\x08\t\n\x0c\r\x1f", r#""\u0000\b\t\n\f\r\u001f""#),
            (" \"\\/'~", r#"" \"\\/'~""#),
            ("\x7f", "\"\x7f\""),
            ("\u{80}\u{ff}\u{100}\u{ffff}", r#""\u0080\u00ff\u0100\uffff""#),
            ("\u{10000}\u{10ffff}", r#""\ud800\udc00\udbff\udfff""#),
        ] {
            assert_stored(text.to_owned(), json);
        }
    }
}
