//! Pins the JSON that is stored for a replay value.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::json::{decode, encode};
use crate::Claim;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Receipt {
    Declined,
    Paid { id: u8, cents: Option<u8> },
}

#[track_caller]
fn assert_stored<T: Serialize + DeserializeOwned + Debug + PartialEq>(value: T, json: &str) {
    assert_eq!(encode(&value).unwrap(), json);
    assert_eq!(decode(&Claim::new("tests", 1).unwrap(), json), Some(value));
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
    assert_eq!(encode(&Some(f64::INFINITY)).unwrap(), "null");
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
