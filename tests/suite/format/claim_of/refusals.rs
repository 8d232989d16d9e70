//! A name, a field or a value that fits no delivery is an error.

use std::assert_matches;

use idempotent_runtime::{Claim, Error, KeyPart, idempotent};
use serde_json::json;
use sqlx::Transaction;

use crate::Db;

#[idempotent(key = "order-{id}", sender = "{shop}", fingerprint = "{cents}")]
#[expect(dead_code, reason = "a handler is listed even if nothing calls it")]
async fn of_uncalled(_tx: &mut Transaction<'_, Db>, shop: &str, id: &str, cents: u8) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(sequence(entity = "{topic}", number = "offset"))]
#[expect(dead_code, reason = "a handler is listed even if nothing calls it")]
async fn of_keyless(_tx: &mut Transaction<'_, Db>, topic: &str, offset: i64) -> sqlx::Result<()> {
    Ok(())
}

#[track_caller]
fn invalid_argument(result: sqlx::Result<Claim>) -> String {
    let Err(sqlx::Error::InvalidArgument(text)) = result else { panic!("{result:?}") };
    text
}

#[test]
fn an_unknown_name_lists_the_handlers_with_a_key() {
    for name in ["of_uncalled", "tests.OF_UNCALLED", "tests.of_uncalled ", "tests.of_batch", "tests.of_single", ""] {
        let text = invalid_argument(Claim::of(name, &[("id", &1), ("shop", &1)]));
        assert!(text.contains(&format!("no handler named {name:?}")), "{text}");
        assert!(text.contains(r#""tests.of_uncalled""#) && !text.contains("of_keyless"), "{text}");
    }
}

#[test]
fn a_handler_without_a_key_is_refused_for_that_reason() {
    for fields in [&[][..], &[("topic", &"orders" as _)]] {
        let text = invalid_argument(Claim::of("tests.of_keyless", fields));
        assert!(text.contains("has no `key`") && text.contains("Claim::in_sequence"), "{text}");
        assert!(text.contains(r#""tests.of_uncalled""#), "{text}");
    }
}

#[test]
fn a_shared_name_is_refused_whatever_the_fields() {
    // `guarantees/consumers.rs` has the two handlers.
    for fields in [&[][..], &[("id", &1 as _)]] {
        let error = Claim::of("tests.shared", fields).unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::ConsumerCollision { .. }), "{error}");
    }
}

#[test]
fn a_missing_extra_repeated_or_misspelled_field_lists_the_right_ones() {
    let cases: [&[&str]; 9] = [
        &[],
        &["id"],
        &["shop"],
        &["id", "id"],
        &["id", "id", "shop"],
        &["cents", "id", "shop"],
        &["ID", "shop"],
        &[" id", "shop"],
        &["shop", "{id}"],
    ];
    for names in cases {
        let fields: Vec<_> = names.iter().map(|&name| (name, &1 as _)).collect();
        let text = invalid_argument(Claim::of("tests.of_uncalled", &fields));
        assert!(text.contains(r#"the fields ["id", "shop"]"#) && text.ends_with(&format!("{names:?}")), "{text}");
    }
}

#[test]
fn a_blank_key_or_sender_is_a_missing_key() {
    let blanks: [&(dyn KeyPart + Sync); 6] = [&"", &" \t", &None::<u8>, b"", &json!(null), &("a", "")];
    for blank in blanks {
        for (name, other) in [("id", "shop"), ("shop", "id")] {
            let error = Claim::of("tests.of_uncalled", &[(name, blank), (other, &1)]).unwrap_err();
            assert_matches!(Error::find(&error), Some(Error::MissingKey { part, .. }) if part == name, "{error}");
        }
    }
}
