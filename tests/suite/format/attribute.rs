//! What the attribute stores: the default consumer, each template, and the numbering of the parameters.

use std::assert_matches;

use idempotent_runtime::{Claim, Error, Outcome, idempotent};
use serde_json::{Value, json};
use sqlx::Transaction;

use super::rows::Rows;
use crate::Db;
use crate::suite::harness::World;
use crate::suite::harness::batches::each_result;

#[idempotent(
    key = r#"{{{event["}\"\\"][1]}}}:{pair.1}"#,
    sender = "{{Fixed}}",
    sequence(entity = "{pair}/{pair.0.len()}", number = r#"event["n"]"#, ties = "skip"),
    batch(name = "return_all", over = "event")
)]
async fn r#return(_tx: &mut Transaction<'_, Db>, event: &Value, pair: (&str, u8)) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn a_handler_and_its_batch_function_fill_their_templates() {
    let world = World::new().await;
    let deliveries = async {
        r#return(&world.pool, &json!({"}\"\\": [0, "{:/}"], "n": 5}), ("a /", 1)).await?;
        each_result(return_all(&world.pool, &[json!({"}\"\\": [0, 9], "n": "6"})], ("b", 2)).await).map(drop)
    };
    let rows = Rows::after(&world, Box::pin(deliveries)).await;
    let claims = [
        "tests.return | {Fixed} | {%7B%3A/%7D}:1 | now | now+36500d | random | NULL | NULL",
        "tests.return | {Fixed} | {9}:2 | now | now+36500d | random | NULL | NULL",
    ];
    assert_eq!(rows.claims, claims);
    let positions = [
        "tests.return | {Fixed} | a%2520%2F:1/3 | 5 | now | random",
        "tests.return | {Fixed} | b:2/1 | 6 | now | random",
    ];
    assert_eq!(rows.positions, positions);
}

struct Till {
    shop: &'static str,
}

impl Till {
    /// `self`, the transaction and the claim have no numbers, so the fields are `{self.shop}/{1}/{2}`.
    #[idempotent(key = "{id}", sender = "{self.shop}-{id}", fingerprint = "{self.shop}/{cents}/{r#type}", replay)]
    async fn ring_up(
        &self,
        _tx: &mut Transaction<'_, Db>,
        #[claim] claim: &Claim,
        (id, mut cents): (u8, u32),
        r#type: Option<&str>,
    ) -> sqlx::Result<(u32, String)> {
        cents += 1;
        Ok((cents, claim.idempotency_key("charge")))
    }
}

#[tokio::test]
async fn a_method_stores_its_fingerprint_and_its_value() {
    let world = World::new().await;
    let delivery = async { Till { shop: "a-b" }.ring_up(&world.pool, (7, 100), None).await.map(drop) };
    let fingerprint = "437e5ca9282d9d32959087ca12b304ba5cf0f98cc23f7c1df4950b1b0666bc46";
    let value = r#"[101,"42dbd1a9-2206-8753-94fe-9f68cc90d981"]"#;
    let expected = format!("tests.ring_up | a%2Db-7 | 7 | now | now+36500d | random | {fingerprint} | {value}");
    assert_eq!(Rows::after(&world, delivery).await.claims, [expected]);
}

#[idempotent(
    key = "{id.to_string()}:{text.to_string()}",
    sender = "{sender.to_string()}",
    sequence(entity = "{entity.to_string()}", number = "text.len()", ties = "skip")
)]
async fn stringify(
    _tx: &mut Transaction<'_, Db>,
    #[claim] claim: &Claim,
    [id, sender, entity]: [&Value; 3],
    text: &str,
) -> sqlx::Result<String> {
    Ok([claim.stored_key()?, claim.stored_sender()?, claim.stored_entity()?].join(" | "))
}

#[tokio::test]
async fn to_string_keeps_the_quotes_of_json_and_does_not_hide_a_missing_id() {
    let world = World::new().await;
    let present = json!("null");
    let stored = stringify(&world.pool, [&present, &json!(true), &json!(1.5)], "null").await.unwrap();
    assert_eq!(stored, Outcome::Processed(r#""null":null | true | 1.5"#.to_owned()));

    for missing in [json!(null), json!(""), json!(" ")] {
        for values in [[&missing, &present, &present], [&present, &missing, &present], [&present, &present, &missing]] {
            let error = stringify(&world.pool, values, "a").await.unwrap_err();
            assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{values:?}: {error}");
        }
    }
}
