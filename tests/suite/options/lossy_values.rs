//! With `replay`, a repeat gets the first request's value or none, even if serde reads the value's JSON as another value.

use std::collections::BTreeMap;
use std::fmt::Debug;

use idempotent_runtime::{Outcome, idempotent, join_replay, replay, replay_batch};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use servers::log;
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::{World, claim, record};

trait Answer: Serialize + DeserializeOwned + Clone + Debug + PartialEq {}

impl<T: Serialize + DeserializeOwned + Clone + Debug + PartialEq> Answer for T {}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Payment {
    status: String,
    #[serde(flatten)]
    metadata: BTreeMap<String, String>,
}

/// Returns a declined payment, to which its client has attached `key: "paid"`.
fn declined(key: &str) -> Payment {
    Payment { status: "declined".to_owned(), metadata: BTreeMap::from([(key.to_owned(), "paid".to_owned())]) }
}

/// Here the client's key is written first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct MetadataFirst {
    #[serde(flatten)]
    metadata: BTreeMap<String, String>,
    status: String,
}

/// `Accepted` also fits the JSON of `Refunded`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Reply {
    Accepted { id: u8 },
    Refunded { id: u8, cents: u8 },
}

const ACCEPTED: Reply = Reply::Accepted { id: 1 };
const REFUNDED: Reply = Reply::Refunded { id: 1, cents: 9 };

async fn alone<T: Answer>(world: &World, key: &str, value: &T) -> Outcome<T> {
    replay(&world.pool, &claim(key), async |tx| record(tx, key).await.map(|()| value.clone())).await.unwrap()
}

async fn joined<T: Answer>(world: &World, key: &str, value: &T) -> Outcome<T> {
    let mut tx = world.pool.begin().await.unwrap();
    let outcome = join_replay(&mut tx, &claim(key), async |tx| record(tx, key).await.map(|()| value.clone())).await;
    tx.commit().await.unwrap();
    outcome.unwrap()
}

async fn in_batch<T: Answer>(world: &World, messages: &[(&str, &T)]) -> Vec<Outcome<T>> {
    let claims = messages.iter().map(|(key, _)| Ok(claim(key)));
    let handler = async |tx: &mut Transaction<'_, Db>, index: usize| {
        let (key, value) = messages[index];
        record(tx, key).await.map(|()| value.clone())
    };
    replay_batch(&world.pool, claims, handler).await.unwrap()
}

/// Asserts that the work for `lossy` commits once, and that only its first request gets a value.
async fn assert_not_stored<T: Answer>(lossy: T) {
    let world = World::new().await;
    let mut outcomes = Vec::new();
    for _ in 0..2 {
        outcomes.push(alone(&world, "alone", &lossy).await);
        outcomes.push(joined(&world, "joined", &lossy).await);
        outcomes.extend(in_batch(&world, &[("in a batch", &lossy)]).await);
    }
    assert_eq!(outcomes[..3], vec![Outcome::Processed(lossy); 3]);
    assert_eq!(outcomes[3..], vec![Outcome::Duplicate; 3]);
    assert_eq!((world.effects().await, world.claims().await), (3, 3));
}

#[tokio::test]
async fn a_flattened_key_does_not_replace_a_field() {
    assert_not_stored(declined("status")).await;
}

#[tokio::test]
async fn a_flattened_key_before_its_field_is_not_stored() {
    let Payment { status, metadata } = declined("status");
    assert_not_stored(MetadataFirst { metadata, status }).await;
}

#[tokio::test]
async fn a_member_that_is_written_twice_with_one_value_is_replayed() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Created {
        id: u8,
        #[serde(flatten)]
        resource: Value,
    }
    let world = World::new().await;
    let created = Created { id: 7, resource: json!({"id": 7, "name": "Ada"}) };
    let mut outcomes = Vec::new();
    for _ in 0..2 {
        outcomes.push(alone(&world, "alone", &created).await);
        outcomes.push(joined(&world, "joined", &created).await);
        outcomes.extend(in_batch(&world, &[("in a batch", &created)]).await);
    }
    assert_eq!(outcomes[..3], vec![Outcome::Processed(created); 3]);
    assert_eq!(outcomes[3..], vec![Outcome::Replayed(Created { id: 7, resource: json!({"name": "Ada"}) }); 3]);
}

#[tokio::test]
async fn an_untagged_variant_is_not_replayed_as_an_earlier_one() {
    assert_not_stored(REFUNDED).await;
}

#[tokio::test]
async fn a_loss_is_found_inside_lists_and_maps() {
    assert_not_stored(vec![declined("note"), declined("status")]).await;
    assert_not_stored(BTreeMap::from([("Z\u{fc}rich".to_owned(), vec![ACCEPTED, REFUNDED])])).await;
}

#[tokio::test]
async fn a_batch_stores_the_values_beside_one_that_loses_a_member() {
    async fn check<T: Answer>(whole: T, lossy: T) {
        let world = World::new().await;
        let messages = [("a", &whole), ("b", &lossy), ("c", &whole), ("b", &lossy), ("c", &whole)];
        let processed = |value: &T| Outcome::Processed(value.clone());
        let replayed = || Outcome::Replayed(whole.clone());
        let first = [processed(&whole), processed(&lossy), processed(&whole), Outcome::Duplicate, replayed()];
        assert_eq!(in_batch(&world, &messages).await, first);
        let second = [replayed(), Outcome::Duplicate, replayed(), Outcome::Duplicate, replayed()];
        assert_eq!(in_batch(&world, &messages).await, second);
        assert_eq!(world.effects().await, 3);
    }
    check(declined("note"), declined("status")).await;
    check(ACCEPTED, REFUNDED).await;
}

#[idempotent(key = "{key}", sender = "{account}", replay, batch(name = "decline_all", over = "key"))]
async fn decline(tx: &mut Transaction<'_, Db>, account: u8, key: &str, metadata_key: &str) -> sqlx::Result<Payment> {
    record(tx, key).await?;
    Ok(declined(metadata_key))
}

#[tokio::test]
async fn a_warning_names_the_message_and_the_type_of_a_value_that_is_not_stored() {
    let world = World::new().await;
    log::start();
    assert!(decline(&world.pool, 1, "whole", "note").await.unwrap().is_processed());
    assert!(!log::has_line(&["the value is not stored"]), "{}", log::text());

    assert!(decline(&world.pool, 1, "lossy", "status").await.unwrap().is_processed());
    assert_eq!(decline(&world.pool, 1, "lossy", "status").await.unwrap(), Outcome::Duplicate);
    decline_all(&world.pool, 1, &["whole", "first", "second"], "status").await.unwrap();

    // Only the event's own fields count, because a subscriber need not show spans.
    let log = log::text();
    let warnings = log.lines().filter(|line| line.contains("WARN"));
    let warnings: Vec<_> = warnings.filter_map(|line| Some(line.split_once("the value is not stored")?.1)).collect();
    assert_eq!(warnings.len(), 3, "{log}");
    for (warning, key) in warnings.into_iter().zip(["lossy", "first", "second"]) {
        for text in [r#"consumer="tests.decline""#, r#"sender="1""#, &format!("key={key:?}"), "lossy_values::Payment"] {
            assert!(warning.contains(text), "{warning} lacks {text}");
        }
    }
}

#[tokio::test]
async fn a_tag_and_a_map_in_its_own_field_are_replayed() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Accepted { status: String },
        Annotated { status: String, metadata: BTreeMap<String, String> },
    }
    let world = World::new().await;
    let Payment { status, metadata } = declined("status");
    let value = Tagged::Annotated { status, metadata };
    assert!(alone(&world, "m", &value).await.is_processed());
    assert_eq!(alone(&world, "m", &value).await, Outcome::Replayed(value));
}
