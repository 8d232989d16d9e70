//! Untyped JSON, optional timestamps and jiff's types as message fields.

use std::assert_matches;
use std::time::SystemTime;

use idempotent_runtime::{
    Claim, Disposition, Error, JsonExt as _, KeyPart, Outcome, Timestamp, UnixSeconds, deliver, idempotent, position_of,
};
use serde_json::{Value, json};
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::{World, record};

/// Asserts that a delivery failed with the given `Error` variant, and that it is a dead letter.
macro_rules! assert_dead_letter {
    ($result:expr, $variant:ident) => {
        let error = $result.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::$variant { .. }), "{error}");
        assert_eq!(Disposition::of(&error), Disposition::DeadLetter);
    };
}

fn now() -> jiff::Timestamp {
    SystemTime::now().try_into().unwrap()
}

#[idempotent(key = r#"{event["id"]}"#, occurred_at = r#"event["created"]"#, retention = "7d")]
async fn on_json(tx: &mut Transaction<'_, Db>, event: &Value) -> sqlx::Result<()> {
    record(tx, "on_json").await
}

#[idempotent(sequence(entity = r#"{event["order"]}"#, number = r#"event["version"]"#))]
async fn on_json_version(tx: &mut Transaction<'_, Db>, event: &Value) -> sqlx::Result<()> {
    record(tx, "on_json_version").await
}

#[idempotent(sequence(entity = r#"{event["order"]}"#, number = r#"event["time"].timestamp()"#, ties = "skip"))]
async fn on_json_time(tx: &mut Transaction<'_, Db>, event: &Value) -> sqlx::Result<()> {
    record(tx, "on_json_time").await
}

#[tokio::test]
async fn json_strings_and_integers_give_the_same_keys_as_typed_fields() {
    let world = World::new().await;
    let ids: [(Value, &dyn KeyPart); _] =
        [(json!("evt \"1\""), &"evt \"1\""), (json!("null"), &"null"), (json!(-7), &-7), (json!(u64::MAX), &u64::MAX)];
    for (id, typed) in ids {
        assert!(on_json(&world.pool, &json!({"id": id})).await.unwrap().is_processed());
        let claim = Claim::new("tests.on_json", typed).unwrap();
        let again = deliver(&world.pool, &claim, async |tx| record(tx, "typed").await);
        assert_eq!(again.await.unwrap(), Outcome::Duplicate, "{id}");
    }
}

#[tokio::test]
async fn other_json_values_are_missing_keys() {
    let world = World::new().await;
    for id in [json!(null), json!(""), json!(" "), json!(true), json!(1.0), json!(1e30), json!([1]), json!({"a": 1})] {
        assert_dead_letter!(on_json(&world.pool, &json!({"id": id})).await, MissingKey);
        assert_dead_letter!(on_json(&world.pool, &id).await, MissingKey);
    }
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}

#[idempotent(key = "{id}", sender = r#"{event["tenant"].to_string()}"#, replay)]
async fn of_tenant(_tx: &mut Transaction<'_, Db>, id: u8, event: &Value) -> sqlx::Result<String> {
    Ok(event["secret"].to_string())
}

/// The same handler, whose caller computes the sender.
#[idempotent(key = "{id}", sender = "{tenant}")]
async fn of_named_tenant(_tx: &mut Transaction<'_, Db>, id: u8, tenant: &str) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn a_null_or_blank_json_sender_is_a_missing_key() {
    let world = World::new().await;
    for event in [json!({"tenant": null}), json!({"tenant": ""}), json!({"tenant": " "}), json!({})] {
        assert_dead_letter!(of_tenant(&world.pool, 1, &event).await, MissingKey);
    }
    assert_eq!(world.claims().await, 0);

    for tenant in [json!("acme"), json!("null"), json!(7)] {
        assert!(of_tenant(&world.pool, 1, &json!({"tenant": tenant})).await.unwrap().is_processed());
        assert!(of_named_tenant(&world.pool, 1, &tenant.to_string()).await.unwrap().is_processed());
    }
    assert_eq!(world.number("SELECT count(DISTINCT sender) FROM processed_messages").await, 3);
    assert!(of_named_tenant(&world.pool, 1, &Value::Null.to_string()).await.unwrap().is_processed());
    assert_eq!(world.number("SELECT count(*) FROM processed_messages WHERE sender = 'null'").await, 1);
}

#[tokio::test]
async fn a_json_timestamp_is_unix_seconds_or_text_with_a_zone() {
    let world = World::new().await;
    let deliver = async |time: Value| on_json(&world.pool, &json!({"id": time.to_string(), "created": time})).await;
    for recent in [json!(now().as_second()), json!(now().to_string()), json!(null)] {
        assert!(deliver(recent).await.unwrap().is_processed());
    }
    for old in [
        json!(1_000_000_000),
        json!("1000000000"),
        json!("2001-09-09T01:46:40.000Z"),
        json!("2023-03-06 04:44:05 UTC"),
        json!("2024-02-17T11:53:08.431+0000"),
    ] {
        assert_dead_letter!(deliver(old).await, Expired);
    }
    for invalid in [json!(now().as_millisecond()), json!(""), json!("2001-09-09"), json!(true), json!({})] {
        assert_dead_letter!(deliver(invalid).await, InvalidTimestamp);
    }
    assert_eq!(world.effects().await, 3);
}

#[tokio::test]
async fn an_invalid_json_number_does_not_move_the_position() {
    let world = World::new().await;
    let deliver = async |version: Value| on_json_version(&world.pool, &json!({"order": 7, "version": version})).await;
    assert!(deliver(json!(9)).await.unwrap().is_processed());
    for invalid in [json!(null), json!(11.5), json!("2001-09-09T01:46:40Z"), json!([11])] {
        assert_dead_letter!(deliver(invalid).await, InvalidNumber);
    }
    for large in [json!(u64::MAX), json!("4".repeat(56))] {
        assert_dead_letter!(deliver(large).await, NumberTooLarge);
    }
    assert!(deliver(json!("10")).await.unwrap().is_processed());
    assert!(!deliver(json!(8)).await.unwrap().is_processed());
}

#[tokio::test]
async fn json_timestamps_in_either_notation_share_one_order() {
    let world = World::new().await;
    let deliver = async |time: Value| on_json_time(&world.pool, &json!({"order": 7, "time": time})).await;
    assert!(deliver(json!("2001-09-09T01:46:40Z")).await.unwrap().is_processed());
    assert!(!deliver(json!(999_999_999)).await.unwrap().is_processed());
    assert_dead_letter!(deliver(json!(1_000_000_001_000_i64)).await, InvalidNumber);
    assert!(deliver(json!(1_000_000_001)).await.unwrap().is_processed());
}

#[idempotent(key = "{id}", occurred_at = "time", retention = "7d")]
async fn on_optional_time<T: Timestamp>(tx: &mut Transaction<'_, Db>, id: u32, time: Option<&T>) -> sqlx::Result<()> {
    record(tx, "on_optional_time").await
}

#[tokio::test]
async fn an_absent_timestamp_skips_the_age_check() {
    let world = World::new().await;
    assert_dead_letter!(on_optional_time(&world.pool, 1, Some(&UnixSeconds(0))).await, Expired);
    assert!(on_optional_time(&world.pool, 1, None::<&UnixSeconds>).await.unwrap().is_processed());
    assert!(on_optional_time(&world.pool, 2, Some(&now())).await.unwrap().is_processed());
}

#[idempotent(
    key = "{time.date()}",
    occurred_at = "time",
    retention = "7d",
    sequence(entity = "{order}", number = "time", ties = "skip")
)]
async fn on_zoned(tx: &mut Transaction<'_, Db>, order: u32, time: jiff::ZonedDateTime) -> sqlx::Result<()> {
    record(tx, "on_zoned").await
}

#[tokio::test]
async fn jiff_types_are_keys_timestamps_and_numbers() {
    let world = World::new().await;
    let zone = jiff::tz::TimeZone::fixed(jiff::tz::offset(9));
    assert_dead_letter!(
        on_zoned(&world.pool, 7, jiff::Timestamp::UNIX_EPOCH.to_zoned_datetime(zone.clone())).await,
        Expired
    );

    let now = now();
    assert!(on_zoned(&world.pool, 7, now.to_zoned_datetime(zone)).await.unwrap().is_processed());
    assert_eq!(position_of(&world.pool, "tests.on_zoned", "", "7").await.unwrap(), Some(now.as_microsecond()));
    assert_eq!(jiff::civil::date(2026, 1, 5).key_part().as_deref(), Some("2026-01-05"));
}
