//! `fingerprint`: reusing a key for different content is an error.

use std::assert_matches;
use std::sync::Arc;

use idempotent_runtime::{Claim, Error, KeyPart, Outcome, deliver, idempotent};
use serde_json::{Value, json};
use sqlx::{QueryBuilder, Transaction};
use tracing::Dispatch;
use tracing::instrument::WithSubscriber as _;

use crate::Db;
use crate::suite::harness::paths::Path;
use crate::suite::harness::{World, claim, record};

#[idempotent(key = "{id}", fingerprint = "{account}/{cents}")]
async fn pay(tx: &mut Transaction<'_, Db>, id: &str, account: Option<&str>, cents: u64) -> sqlx::Result<()> {
    record(tx, &cents.to_string()).await
}

#[idempotent(key = "{id}", fingerprint = "{cents}", replay, allow(replay_without_sender))]
async fn pay_and_answer(tx: &mut Transaction<'_, Db>, id: &str, cents: u64) -> sqlx::Result<u64> {
    record(tx, &cents.to_string()).await.map(|()| cents)
}

#[idempotent(key = "{id}")]
async fn pay_unchecked(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    record(tx, id).await
}

#[derive(serde::Serialize)]
struct Refund {
    reason: &'static str,
    lines: Vec<u32>,
}

impl Refund {
    /// The method that the compiler's error advises for a struct.
    fn to_json(&self) -> Value {
        json!(self)
    }
}

#[idempotent(key = "{id}", fingerprint = "{request.to_json()}")]
async fn refund(tx: &mut Transaction<'_, Db>, id: &str, request: Refund) -> sqlx::Result<()> {
    record(tx, id).await
}

#[tokio::test]
async fn a_struct_is_compared_as_json_and_a_mismatch_says_that_the_request_took_effect() {
    let world = World::new().await;
    let send = async |reason, lines: [u32; 2]| refund(&world.pool, "m", Refund { reason, lines: lines.into() }).await;
    assert!(send("broken", [1, 2]).await.unwrap().is_processed());
    assert!(send("broken", [1, 2]).await.unwrap().is_duplicate());
    assert_mismatch(send("broken", [1, 3]).await);
    let error = send("damaged", [1, 2]).await.unwrap_err();
    let text = Error::find(&error).unwrap().to_string();
    assert!(text.starts_with("a request with this key has already taken effect"), "{text}");
}

#[track_caller]
fn assert_mismatch<T: std::fmt::Debug>(result: sqlx::Result<T>) {
    let error = result.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
}

#[tokio::test]
async fn the_same_key_with_different_content_is_rejected() {
    let world = World::new().await;
    for (id, account) in [("with", Some("a")), ("without", None)] {
        assert!(pay(&world.pool, id, account, 5).await.unwrap().is_processed());
        for other in [Some("b"), Some(""), Some("none"), Some("%none"), account.xor(Some("a"))] {
            assert_mismatch(pay(&world.pool, id, other, 5).await);
        }
        assert_mismatch(pay(&world.pool, id, account, 6).await);
        // The stored fingerprint is unchanged.
        assert_eq!(pay(&world.pool, id, account, 5).await.unwrap(), Outcome::Duplicate);
    }
    assert_eq!(world.effects().await, 2);
}

#[tokio::test]
async fn a_stored_value_is_not_replayed_for_different_content() {
    let world = World::new().await;
    assert_eq!(pay_and_answer(&world.pool, "m", 5).await.unwrap(), Outcome::Processed(5));
    assert_mismatch(pay_and_answer(&world.pool, "m", 6).await);
    assert_eq!(pay_and_answer(&world.pool, "m", 5).await.unwrap(), Outcome::Replayed(5));
}

#[tokio::test]
async fn an_incomparable_fingerprint_is_a_duplicate() {
    let world = World::new().await;
    let deliver = async |claim: Claim| deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await.unwrap();
    assert!(deliver(claim("plain")).await.is_processed());
    assert_eq!(deliver(claim("plain").fingerprint("a")).await, Outcome::Duplicate);
    assert!(deliver(claim("compared").fingerprint("a")).await.is_processed());
    assert_eq!(deliver(claim("compared")).await, Outcome::Duplicate);
    // A new version of the program uses a different template.
    assert_eq!(deliver(claim("compared").fingerprint(("a", "b"))).await, Outcome::Duplicate);
}

struct Charge {
    cents: u64,
    account: u64,
}

const ORIGINAL: Charge = Charge { cents: 100, account: 7 };
const ALTERED: Charge = Charge { cents: 900, account: 7 };

#[idempotent(key = "{id}", fingerprint = "{cmd.cents}", replay, allow(replay_without_sender))]
async fn charge_cmd(tx: &mut Transaction<'_, Db>, id: &str, cmd: &Charge) -> sqlx::Result<u64> {
    record(tx, id).await.map(|()| cmd.cents)
}

#[idempotent(key = "{id}", fingerprint = "{request.cents}", replay, allow(replay_without_sender))]
async fn charge_request(tx: &mut Transaction<'_, Db>, id: &str, request: &Charge) -> sqlx::Result<u64> {
    record(tx, id).await.map(|()| request.cents)
}

#[idempotent(key = "{id}", fingerprint = "{cmd.account}", replay, allow(replay_without_sender))]
async fn charge_account(tx: &mut Transaction<'_, Db>, id: &str, cmd: &Charge) -> sqlx::Result<u64> {
    record(tx, id).await.map(|()| cmd.cents)
}

/// Hands all claims to `handler`, as if it were the next version of the handler that made them.
async fn deploy(world: &World, handler: &str) {
    world.run(&format!("UPDATE processed_messages SET consumer = 'tests.{handler}'")).await;
}

/// Asserts that a delivery replays the original charge, and returns whether it warned about the fingerprint.
async fn replays_with_warning(delivery: impl Future<Output = sqlx::Result<Outcome<u64>>>) -> bool {
    // While only one subscriber exists, a thread that does not use it can disable a call site for all threads.
    let _second = Dispatch::new(tracing_subscriber::registry());
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(Arc::new(log.reopen().unwrap())).finish();
    assert_eq!(delivery.with_subscriber(subscriber).await.unwrap(), Outcome::Replayed(100));
    let log = std::fs::read_to_string(log.path()).unwrap();
    log.lines().any(|line| line.contains("WARN") && line.contains("fingerprint cannot be compared"))
}

#[tokio::test]
async fn fingerprints_are_compared_after_a_parameter_is_renamed() {
    let world = World::new().await;
    charge_cmd(&world.pool, "m", &ORIGINAL).await.unwrap();
    deploy(&world, "charge_request").await;
    assert_mismatch(charge_request(&world.pool, "m", &ALTERED).await);
    assert!(!replays_with_warning(charge_request(&world.pool, "m", &ORIGINAL)).await);
}

#[tokio::test]
async fn a_template_with_other_fields_warns_instead_of_rejecting() {
    let world = World::new().await;
    charge_cmd(&world.pool, "m", &ORIGINAL).await.unwrap();
    deploy(&world, "charge_account").await;
    assert!(replays_with_warning(charge_account(&world.pool, "m", &ORIGINAL)).await);
}

#[tokio::test]
async fn fingerprints_in_the_format_of_earlier_releases_are_compared() {
    // The template `{cmd.cents}` with the value 100.
    const STORED: &str = "c48afeed65126e55649ecb23ae1d48887544976efea46a48eb5d85a6eeb4d306";

    let world = World::new().await;
    charge_cmd(&world.pool, "m", &ORIGINAL).await.unwrap();
    let stored: Vec<u8> = (0..64).step_by(2).map(|at| u8::from_str_radix(&STORED[at..at + 2], 16).unwrap()).collect();
    let mut update = QueryBuilder::<Db>::new("UPDATE processed_messages SET fingerprint = ");
    update.push_bind(stored).push(" /*! LIMIT 1 */").build().execute(&world.pool).await.unwrap();
    assert_mismatch(charge_cmd(&world.pool, "m", &ALTERED).await);
    assert!(!replays_with_warning(charge_cmd(&world.pool, "m", &ORIGINAL)).await);

    // That format cannot distinguish a renamed parameter from a different field.
    deploy(&world, "charge_request").await;
    assert!(!replays_with_warning(charge_request(&world.pool, "m", &ORIGINAL)).await);
    assert!(replays_with_warning(charge_request(&world.pool, "m", &ALTERED)).await);
}

#[tokio::test]
async fn the_attribute_and_the_builder_compare_each_others_fingerprints() {
    let world = World::new().await;
    let with_builder = async |id: &str, cents: u64| {
        let claim = Claim::new("tests.charge_cmd", id)?.fingerprint(cents);
        deliver(&world.pool, &claim, async |tx| record(tx, id).await).await
    };
    charge_cmd(&world.pool, "attribute", &ORIGINAL).await.unwrap();
    assert_mismatch(with_builder("attribute", 900).await);
    assert_eq!(with_builder("attribute", 100).await.unwrap(), Outcome::Duplicate);

    with_builder("builder", 100).await.unwrap();
    assert_mismatch(charge_cmd(&world.pool, "builder", &ALTERED).await);
    assert_eq!(charge_cmd(&world.pool, "builder", &ORIGINAL).await.unwrap(), Outcome::Duplicate);
}

#[derive(KeyPart)]
struct Newtype<T>(T);

#[idempotent(key = "{id}", fingerprint = "{body}")]
async fn submit_body(tx: &mut Transaction<'_, Db>, id: &str, body: &dyn KeyPart) -> sqlx::Result<()> {
    record(tx, id).await
}

/// Asserts that the values in each pair have different fingerprints, with the attribute and with the builder.
async fn assert_pairs_differ(pairs: &[[&dyn KeyPart; 2]]) {
    let world = World::new().await;
    for (index, &[first, second]) in pairs.iter().enumerate() {
        let id = &index.to_string();
        assert!(submit_body(&world.pool, id, first).await.unwrap().is_processed());
        assert_mismatch(submit_body(&world.pool, id, second).await.map(|outcome| (index, outcome)));
        assert_eq!(submit_body(&world.pool, id, first).await.unwrap(), Outcome::Duplicate);

        let with_builder = async |body| deliver(&world.pool, &claim(id).fingerprint(body), async |_| Ok(())).await;
        assert!(with_builder(first).await.is_ok_and(|outcome| outcome.is_processed()));
        assert_mismatch(with_builder(second).await.map(|outcome| (index, outcome)));
        assert_eq!(with_builder(first).await.unwrap(), Outcome::Duplicate);
    }
}

#[tokio::test]
async fn every_element_of_a_tuple_counts_when_one_is_absent_or_blank() {
    let absent = None::<&str>;
    assert_pairs_differ(&[
        [&(absent, 5), &(absent, 6)],
        [&("", 5), &("", 6)],
        [&("", 5), &(" ", 5)],
        [&(absent, 5), &(Some(""), 5)],
        [&(1, (2, (absent, 5))), &(1, (2, (absent, 6)))],
        [&Some((absent, 5)), &Some((absent, 6))],
        [&None::<(Option<&str>, i32)>, &Some((absent, 5))],
        [&Newtype(Box::new((absent, 5))), &Newtype(Box::new((absent, 6)))],
    ])
    .await;
}

#[tokio::test]
async fn a_whole_body_counts() {
    assert_pairs_differ(&[
        [b"\xfe", b"\xff"],
        [b"", b" "],
        [&json!({"a": {"b": 1}}), &json!({"a": {"b": 2}})],
        [&json!({"a": null}), &json!({})],
        [&json!([1, 2]), &json!([2, 1])],
        [&json!(["a,b"]), &json!(["a", "b"])],
        [&json!(5), &json!("5")],
        [&json!(true), &json!("true")],
        [&json!(null), &json!("null")],
        [&json!([]), &json!("[]")],
        [&json!(1.5), &json!(0.15)],
        [&Newtype(Some((1, json!([1])))), &Newtype(Some((1, json!([2]))))],
    ])
    .await;
}

#[tokio::test]
async fn equivalent_bodies_are_duplicates() {
    let world = World::new().await;
    let parse = |text| serde_json::from_str::<Value>(text).unwrap();
    let pairs: [[&dyn KeyPart; 2]; _] = [
        [&parse(r#"{"a":1.5,"b":[{"c":"d","e":2}]}"#), &parse(r#"{ "b": [{"e": 2, "c": "\u0064"}], "a": 1.50 }"#)],
        [&"a b", b"a b"],
        [&(100, "eur", true, None::<u8>), &(json!(100), json!("eur"), json!(true), json!(null))],
    ];
    for (index, [first, second]) in pairs.into_iter().enumerate() {
        let id = &index.to_string();
        assert!(submit_body(&world.pool, id, first).await.unwrap().is_processed());
        assert_eq!(submit_body(&world.pool, id, second).await.unwrap(), Outcome::Duplicate);
    }
}

#[tokio::test]
async fn a_handler_without_the_option_stores_no_fingerprint() {
    let world = World::new().await;
    pay_unchecked(&world.pool, "m").await.unwrap();
    assert_eq!(world.number("SELECT count(*) FROM processed_messages WHERE fingerprint IS NULL").await, 1);
}

#[tokio::test]
async fn every_path_that_takes_a_fingerprint_compares_it() {
    let world = World::new().await;
    for path in [Path::Single, Path::Join, Path::Batch] {
        for (content, expected) in [(1, "processed"), (2, "FingerprintMismatch"), (1, "duplicate")] {
            let claim = claim(&format!("{path:?}")).fingerprint(content);
            assert_eq!(path.deliver(&world, &claim).await, expected, "{path:?} {content}");
        }
    }
}
