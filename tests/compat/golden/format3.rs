//! The handlers and messages that wrote `fixtures/format3`.

use std::time::Duration;

use idempotent_runtime::{Claim, Database, JsonExt, Outcome, Template, idempotent, per_message, replay_batch};
use serde_json::{Value, json};
use sqlx::{Pool, Transaction};

/// The number of messages that `deliver_all` delivers.
pub(crate) const MESSAGES: usize = 31;

const EVENTS: [&str; 16] = [
    r#"{"id": "evt_1", "data": {"z": [1, "1", null, true, {}], "a": {"é": "Zoë's \"café\" \\ \u0000 🦀"}}}"#,
    r#"{"id": "it's 100%\\🦀", "data": "text"}"#,
    r#"{"id": 7, "data": 5}"#,
    r#"{"id": -7, "data": "5"}"#,
    r#"{"id": 18446744073709551615, "data": [18446744073709551615, -9223372036854775808]}"#,
    r#"{"id": "absent"}"#,
    r#"{"id": "null", "data": null}"#,
    r#"{"id": "empty", "data": ""}"#,
    r#"{"id": "bool", "data": true}"#,
    r#"{"id": "quoted bool", "data": "true"}"#,
    r#"{"id": "float", "data": 10.0}"#,
    r#"{"id": "floats", "data": [1.50, -1.02e-2, 1E21, 0.0]}"#,
    r#"{"id": "long float", "data": 0.10000000000000001}"#,
    r#"{"id": "long integer", "data": 100000000000000000000}"#,
    r#"{"id": "negative zero", "data": -0}"#,
    r#"{"id": "nested numbers", "data": {"n": [0.10000000000000001, 100000000000000000000, -0]}}"#,
];

pub(crate) fn events() -> Vec<Value> {
    EVENTS.iter().map(|text| serde_json::from_str(text).unwrap()).collect()
}

/// The key and the body of each record. The last key is stored as a hash.
pub(crate) const RECORDS: [(&[u8], &[u8]); 3] = [(b"\x00\xff'", b"\x00\xff"), (b"abc", b""), (&[0xAB; 128], b"text")];

#[idempotent(
    key = r#"{event["id"]}"#,
    fingerprint = r#"{event["data"]}"#,
    replay,
    batch(name = "receive_all", over = "event"),
    retention = "36500d",
    allow(replay_without_sender)
)]
pub(crate) async fn receive<DB: Database>(_tx: &mut Transaction<'_, DB>, event: &Value) -> sqlx::Result<(Value, u8)> {
    Ok((event["id"].clone(), 1))
}

#[idempotent(key = "{key}", sender = "{source}", fingerprint = "{body}", retention = "36500d")]
pub(crate) async fn store_record<DB: Database>(
    _tx: &mut Transaction<'_, DB>,
    source: [u8; 2],
    key: &[u8],
    body: Vec<u8>,
) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(
    key = "{ids[0]}/{day}",
    fingerprint = "{cents}/{address}",
    replay,
    join,
    retention = "36500d",
    allow(replay_without_sender)
)]
async fn settle<DB: Database>(
    _tx: &mut Transaction<'_, DB>,
    ids: &[&str],
    day: jiff::civil::Date,
    cents: i64,
    address: (Option<&str>, u8),
) -> sqlx::Result<i64> {
    Ok(cents)
}

#[idempotent(
    key = r#"{event["id"]}"#,
    occurred_at = r#"event["time"]"#,
    sequence(entity = r#"{event["subject"][0]}"#, number = r#"event["time"].timestamp()"#, ties = "run"),
    isolation = "read committed",
    wait = "1500ms",
    retention = "36500d"
)]
pub(crate) async fn project<DB: Database>(_tx: &mut Transaction<'_, DB>, event: &Value) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(sequence(entity = "{partition}", number = "offset"))]
async fn follow<DB: Database>(_tx: &mut Transaction<'_, DB>, partition: &[u8], offset: &Value) -> sqlx::Result<()> {
    Ok(())
}

/// Delivers claims that are built without the attribute. `cents` is part of each fingerprint and of each value.
pub(crate) async fn refund_all<DB: Database>(
    pool: &Pool<DB>,
    cents: u8,
) -> sqlx::Result<Vec<sqlx::Result<Outcome<String>>>> {
    let claims = [
        Claim::new("refunds", Template::new("order-{order.id}", &[&"a-b"])?)?
            .sender(Template::new("{region}/{shop}", &[&"eu/west", &7])?)
            .fingerprint(Template::new("{cmd.cents}/{cmd.note}", &[&cents, &"1/2"])?),
        Claim::new("refunds", json!(1))?.fingerprint(json!({"cents": cents, "rate": 0.5})),
        Claim::new("refunds", b"\x01")?.fingerprint([0xFF, cents]),
        Claim::new("refunds", (b"\x01", json!("a:b")))?.fingerprint(([0xFF, cents], json!([]))),
        Claim::new("refunds", "absent")?.fingerprint((None::<u8>, cents)),
        Claim::new("refunds", "nested")?.fingerprint(Some((None::<u8>, cents))),
    ];
    let claims =
        claims.map(|claim| Ok(claim.retention(Duration::from_hours(36500 * 24)).allow_replay_without_sender()));
    let batch = replay_batch(pool, claims, async |_, index| Ok(format!("{index}: {cents} '$$\\\0é"))).await;
    per_message(batch).map(Iterator::collect)
}

/// Delivers every message of the fixtures, and returns the label of each outcome.
pub(crate) async fn deliver_all<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<Vec<&'static str>> {
    let mut outcomes = Vec::new();
    for result in per_message(receive_all(pool, &events()).await)? {
        outcomes.push(result?.as_str());
    }
    for result in refund_all(pool, 100).await? {
        outcomes.push(result?.as_str());
    }
    let mut tx = pool.begin().await?;
    let day = "2026-01-02".parse().unwrap();
    outcomes.push(settle(&mut tx, &["a/b"], day, 100, (None, 5)).await?.as_str());
    tx.commit().await?;

    for (key, body) in RECORDS {
        outcomes.push(store_record(pool, [0, 10], key, body.to_vec()).await?.as_str());
    }
    for event in [
        json!({"id": 1, "subject": ["order 1"], "time": "2025-10-09T10:53:20.5+02:00"}),
        json!({"id": 2, "subject": ["order 1"], "time": 1_760_000_000.5}),
        json!({"id": 3, "subject": [2], "time": "1760000000"}),
    ] {
        outcomes.push(project(pool, &event).await?.as_str());
    }
    outcomes.push(follow(pool, b"\x00", &json!(41)).await?.as_str());
    outcomes.push(follow(pool, b"\x01", &json!(i64::MAX)).await?.as_str());
    Ok(outcomes)
}
