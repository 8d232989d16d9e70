//! Replay values and fingerprinted content never appear in a log or an error.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fmt::{Debug, Write as _};
use std::sync::Arc;

use idempotent_runtime::{Claim, Disposition, Error, Outcome, UnixSeconds, idempotent, join_replay, replay};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use serde_json::{Value, json};
use sqlx::{Pool, Transaction};

use crate::Db;
use crate::suite::harness::batches::replay_batch;
use crate::suite::harness::{World, claim, claim_for, parents_database};

const TOKEN: &str = "sk_live_token";
const CARD: u64 = 4_242_424_242_424_242;

#[track_caller]
fn assert_has_no_secret(text: &str) {
    let in_hex = TOKEN.bytes().fold(String::new(), |mut hex, byte| {
        write!(hex, "{byte:02x}").unwrap();
        hex
    });
    for secret in [TOKEN, &CARD.to_string(), &in_hex] {
        assert!(!text.to_lowercase().contains(secret), "{text}");
    }
}

#[derive(Debug, Serialize, Deserialize)]
enum Status {
    Paid,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Receipt {
    cents: u8,
}

#[derive(Debug, Serialize, Deserialize)]
struct Refund {
    cents: Option<u8>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Annotated {
    note: String,
    #[serde(flatten)]
    metadata: BTreeMap<String, Value>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Empty {},
    Cards(BTreeMap<String, u64>),
}

/// A type whose own code quotes its content when it fails.
#[derive(Debug)]
struct Talkative {
    can_serialize: bool,
}

impl Serialize for Talkative {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.can_serialize { TOKEN.serialize(serializer) } else { Err(ser::Error::custom(TOKEN)) }
    }
}

impl<'de> Deserialize<'de> for Talkative {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Err(de::Error::custom(Value::deserialize(deserializer)?))
    }
}

/// Stores a value, and redelivers its message in every way to a handler that now returns `T`.
async fn change_type<T: Serialize + DeserializeOwned + Debug>(pool: &Pool<Db>, key: &str, stored: Value) {
    let claim = claim(key).fingerprint(TOKEN);
    replay(pool, &claim, async |_| Ok::<_, sqlx::Error>(stored)).await.unwrap();

    let never_runs = || Err::<T, _>(sqlx::Error::RowNotFound);
    assert_matches!(replay(pool, &claim, async |_| never_runs()).await, Ok(Outcome::Duplicate));
    let results = replay_batch(pool, [Ok(claim.clone())], async |_, _| never_runs()).await.unwrap();
    assert_matches!(results[..], [Ok(Outcome::Duplicate)]);
    let mut tx = pool.begin().await.unwrap();
    assert_matches!(join_replay(&mut tx, &claim, async |_| never_runs()).await, Ok(Outcome::Duplicate));
    tx.commit().await.unwrap();
}

/// Returns a value that loses a member under a secret key.
async fn lose_member<T: Serialize + DeserializeOwned>(pool: &Pool<Db>, key: &str, value: T) {
    let value = BTreeMap::from([(TOKEN.to_owned(), value)]);
    assert!(replay(pool, &claim(key), async |_| Ok::<_, sqlx::Error>(value)).await.unwrap().is_processed());
}

async fn error_for<T: Serialize + DeserializeOwned + Debug>(pool: &Pool<Db>, value: T) -> sqlx::Error {
    let error = replay(pool, &claim("unstorable"), async |_| Ok::<_, sqlx::Error>(value)).await.unwrap_err();
    assert_has_no_secret(&format!("{error} {error:?}"));
    error
}

#[idempotent(key = "{id}", fingerprint = r#"{body}/{details["card"]}"#, replay, allow(replay_without_sender))]
async fn pay_by_card(
    _tx: &mut Transaction<'_, Db>,
    id: Option<&str>,
    body: &[u8],
    details: &Value,
    #[claim] claim: &Claim,
) -> sqlx::Result<String> {
    tracing::info!(?claim, "paying");
    Ok(TOKEN.to_owned())
}

/// Runs in a process of its own, to capture every level. That includes sqlx's log of statements.
#[tokio::test]
async fn logs_hold_no_value_and_no_fingerprinted_content() {
    let Some(pool) = parents_database().await else {
        let world = World::new().await;
        let process = world.process("suite::telemetry::secrets::logs_hold_no_value_and_no_fingerprinted_content");
        let output = String::from_utf8(process.wait_with_output().await.unwrap().stdout).unwrap();
        return assert!(output.contains("1 passed"), "{output}");
    };
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_max_level(tracing::Level::TRACE);
    subscriber.with_writer(Arc::new(log.reopen().unwrap())).init();

    change_type::<u8>(&pool, "text", json!(TOKEN)).await;
    change_type::<u8>(&pool, "number", json!(CARD)).await;
    change_type::<Status>(&pool, "variant", json!(TOKEN)).await;
    change_type::<Receipt>(&pool, "field", json!({TOKEN: 1})).await;
    change_type::<BTreeMap<u8, u8>>(&pool, "map key", json!({TOKEN: 1})).await;
    change_type::<UnixSeconds>(&pool, "time", json!(TOKEN)).await;
    change_type::<Talkative>(&pool, "custom", json!([TOKEN])).await;
    change_type::<u8>(&pool, "long", json!("a".repeat(100_000))).await;
    change_type::<BTreeMap<String, Refund>>(&pool, "renamed", json!({TOKEN: {TOKEN: CARD}})).await;
    for (key, note) in [("replaced", json!(TOKEN.repeat(2))), ("unreadable", json!(CARD))] {
        let metadata = BTreeMap::from([("note".to_owned(), note)]);
        lose_member(&pool, key, Annotated { note: TOKEN.to_owned(), metadata }).await;
    }
    lose_member(&pool, "untagged", Untagged::Cards(BTreeMap::from([(TOKEN.to_owned(), CARD)]))).await;
    for can_serialize in [true, false] {
        error_for(&pool, Talkative { can_serialize }).await;
    }

    let pay = async |id, card: u64| pay_by_card(&pool, id, TOKEN.as_bytes(), &json!({"card": card})).await;
    assert!(pay(Some("payment"), CARD).await.unwrap().is_processed());
    assert!(pay(Some("payment"), CARD).await.unwrap().is_duplicate());
    for error in [pay(Some("payment"), 1).await.unwrap_err(), pay(None, CARD).await.unwrap_err()] {
        assert_has_no_secret(&format!("{error} {error:?}"));
    }
    let other_template = claim_for("tests.pay_by_card", "payment").fingerprint(CARD);
    replay(&pool, &other_template, async |_| Ok::<_, sqlx::Error>(String::new())).await.unwrap();
    pool.close().await;

    let log = std::fs::read_to_string(log.path()).unwrap();
    for line in log.lines() {
        assert_has_no_secret(line);
        assert!(line.len() < 10_000, "a line has {} bytes", line.len());
    }
    let count = |words: &[&str]| log.lines().filter(|line| words.iter().all(|word| line.contains(word))).count();
    assert_eq!(count(&["WARN", "the stored value has another type"]), 9 * 3);
    assert_eq!(count(&["WARN", "the value is not stored"]), 3);
    assert_eq!(count(&["has another type", r#"key="field""#, "secrets::Receipt", "line 1, column"]), 3);
    assert_eq!(count(&["WARN", "fingerprint cannot be compared"]), 1);
    assert!(count(&["sqlx::query", "processed_messages"]) > 0);
}

#[tokio::test]
async fn an_unstorable_value_is_described_without_its_content() {
    let world = World::new().await;
    for (error, cause) in [
        (error_for(&world.pool, Talkative { can_serialize: false }).await, "Talkative` to replay cannot be written"),
        (error_for(&world.pool, Talkative { can_serialize: true }).await, "Talkative` to replay cannot be read back"),
        (error_for(&world.pool, BTreeMap::from([((CARD, 1), 1)])).await, "key must be a string"),
        (error_for(&world.pool, (TOKEN.to_owned(), f64::NAN)).await, "NaN"),
    ] {
        assert!(matches!(error, sqlx::Error::Encode(_)) && error.to_string().contains(cause), "{error}");
        // The type may be at fault, and then every message fails until the next deploy.
        assert_eq!(Disposition::of(&error), Disposition::Retry);
    }
    let error = error_for(&world.pool, TOKEN.repeat(100_000)).await;
    assert_matches!(Error::find(&error), Some(Error::ValueTooLarge { .. }), "{error}");
}
