//! Pins what each type that can fill a placeholder contributes to a key and to a fingerprint.

use std::borrow::Cow;
use std::num::{NonZeroI32, NonZeroI64, NonZeroU32, NonZeroU64};
use std::rc::Rc;
use std::sync::Arc;

use super::{assert_content, assert_missing, key};
use crate::Claim;
use crate::key::{KeyPart, Template};

fn direct_key(value: &dyn KeyPart) -> String {
    Claim::new("tests", value).unwrap().key
}

/// Asserts the text of a value that needs no escaping, also inside `Some`, and that its type's `None` is absent.
#[track_caller]
fn assert_text<T: KeyPart>(value: T, expected: &str) {
    assert_forms(&value, expected, expected);
    assert_forms(&Some(value), expected, expected);
    assert_eq!(None::<T>.key_part(), None);
    assert_missing(&None::<T>);
    assert_content(&None::<T>, "%none");
}

#[track_caller]
fn assert_forms(value: &dyn KeyPart, in_key: &str, in_fingerprint: &str) {
    assert_eq!(value.key_part().as_deref(), Some(in_key));
    assert_eq!(key("{a}", &[value]), in_key);
    assert_eq!(direct_key(value), in_key);
    assert_content(value, in_fingerprint);
}

#[test]
fn scalars_keep_their_text() {
    assert_text("Ab", "Ab");
    assert_text("Ab".to_owned(), "Ab");
    assert_text('A', "A");
    assert_text(true, "true");
    assert_text(false, "false");
    assert_text(0_u8, "0");
    assert_text(u8::MAX, "255");
    assert_text(u16::MAX, "65535");
    assert_text(u32::MAX, "4294967295");
    assert_text(u64::MAX, "18446744073709551615");
    assert_text(u128::MAX, "340282366920938463463374607431768211455");
    assert_text(1_000_usize, "1000");
    assert_text(i8::MIN, "-128");
    assert_text(i16::MIN, "-32768");
    assert_text(i32::MIN, "-2147483648");
    assert_text(i64::MIN, "-9223372036854775808");
    assert_text(i128::MIN, "-170141183460469231731687303715884105728");
    assert_text(-1_000_isize, "-1000");
    assert_text(NonZeroU32::MAX, "4294967295");
    assert_text(NonZeroU64::MAX, "18446744073709551615");
    assert_text(NonZeroI32::MIN, "-2147483648");
    assert_text(NonZeroI64::MIN, "-9223372036854775808");
}

#[test]
fn uuids_and_dates_keep_their_text() {
    #[cfg(feature = "uuid")]
    assert_text(
        uuid::Uuid::from_u128(0x07E5_5044_10B1_426F_9247_BB68_0E5F_E0C8),
        "07e55044-10b1-426f-9247-bb680e5fe0c8",
    );
    #[cfg(feature = "chrono")]
    assert_text(chrono::NaiveDate::from_ymd_opt(987, 1, 5).unwrap(), "0987-01-05");
    #[cfg(feature = "time")]
    assert_text(time::Date::from_calendar_date(987, time::Month::January, 5).unwrap(), "0987-01-05");
    #[cfg(feature = "jiff")]
    assert_text(jiff::civil::date(987, 1, 5), "0987-01-05");
}

#[test]
fn bytes_are_hexadecimal_in_a_key_and_escaped_in_a_fingerprint() {
    const BYTES: &[u8; 3] = b"a \xfe";
    let values: [&dyn KeyPart; _] =
        [BYTES, &BYTES.as_slice(), &BYTES.to_vec(), &bytes::Bytes::from_static(BYTES), &Some(BYTES)];
    for value in values {
        assert_forms(value, "6120fe", "a%20%FE");
    }
    assert_forms(b" ", "20", "%20");
    assert_forms(&(BYTES, 1), "6120fe:1", "a%2520%25FE:1");
}

#[test]
fn tuples_are_joined_with_colons() {
    assert_text((1, 2), "1:2");
    assert_text((1, 2, 3), "1:2:3");
    assert_text((1, 2, 3, 4), "1:2:3:4");
    assert_eq!(direct_key(&(1, (2, (3, 4)))), "1:2%3A3%253A4");
}

#[test]
fn a_tuple_or_template_is_escaped_again_in_a_placeholder_or_an_option() {
    let pair = ("a b", 1);
    let values: [&dyn KeyPart; _] = [
        &pair,
        &&pair,
        &&mut ("a b", 1),
        &Box::new(pair),
        &Rc::new(pair),
        &Arc::new(pair),
        &Cow::Borrowed(&pair),
        &Template::new("{a}:{b}", &[&"a b", &1]).unwrap(),
    ];
    for value in values {
        assert_eq!(value.key_part().unwrap(), "a%20b:1");
        let claim = Claim::new("tests", value).unwrap().sender(value).sequence(value, 1);
        let stored = [claim.stored_key(), claim.stored_sender(), claim.stored_entity()];
        assert_eq!(stored.map(Result::unwrap), ["a%20b:1"; 3]);

        assert_eq!(key("{a}", &[value]), "a%2520b:1");
        assert_eq!(direct_key(&Some(value)), "a%2520b:1");
        assert_content(value, "a%2520b:1");
    }
}

/// A manual implementation of the trait.
struct Manual(Option<&'static str>);

impl KeyPart for Manual {
    fn key_part(&self) -> Option<Cow<'_, str>> {
        self.0.map(Cow::Borrowed)
    }
}

#[test]
fn a_value_that_is_no_key_still_has_a_fingerprint() {
    let cases: [(&dyn KeyPart, &str); _] = [
        (&"", ""),
        (&' ', "%20"),
        (&"\t\n\u{3000}", "%09%0A%E3%80%80"),
        (b"", ""),
        (&None::<Vec<u8>>, "%none"),
        (&Some(None::<u8>), "%none"),
        (&Manual(None), "%none"),
        (&Manual(Some(" ")), "%20"),
        (&(None::<u8>, 2), "%25none:2"),
        (&(1, 2, 3, ""), "1:2:3:"),
        (&(1, (2, None::<u8>)), "1:2%253A%2525none"),
        (&Template::new("{a}/{b}", &[&1, &None::<u8>]).unwrap(), "1/%25none"),
    ];
    for (value, content) in cases {
        assert_content(value, content);
        assert_missing(value);
    }
    assert_eq!((1, "").key_part(), None);
    assert_eq!(Template::new("v1:{a}", &[&""]).unwrap().key_part(), None);
}
