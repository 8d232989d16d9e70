//! Indexing in templates, on JSON values and on collections.

use std::assert_matches;
use std::collections::HashMap;

use idempotent_runtime::Outcome::{self, Duplicate, Processed, Stale};
use idempotent_runtime::{Error, idempotent};
use serde_json::{Value, json};
use sqlx::{SqlitePool, SqliteTransaction};

use super::migrated_pool;

async fn stored_keys(pool: &SqlitePool) -> Vec<String> {
    sqlx::query_scalar("SELECT key FROM processed_messages ORDER BY key").fetch_all(pool).await.unwrap()
}

#[track_caller]
fn assert_missing_key(result: sqlx::Result<Outcome<()>>) {
    let error = result.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
}

#[idempotent(
    key = r#"{event["a.b"][0]}:{event["}\"{ é"]}"#,
    retention = "7d",
    occurred_at = r#"event["created"]"#,
    sequence(entity = r#"{event["a.b"][1].as_str()}"#, number = r#"event["version"]"#, ties = "skip"),
    fingerprint = r#"{event["data"]}"#
)]
async fn index_json(_tx: &mut SqliteTransaction<'_>, event: &Value) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn punctuation_in_an_index_does_not_affect_the_key() {
    let pool = migrated_pool().await;
    let event = |id, version| json!({ "a.b": [id, "order"], "}\"{ é": "x.]\"", "version": version });
    assert_eq!(index_json(&pool, &event(7, 2)).await.unwrap(), Processed(()));
    assert_eq!(index_json(&pool, &event(7, 2)).await.unwrap(), Duplicate);
    assert_eq!(index_json(&pool, &event(8, 1)).await.unwrap(), Stale);
    assert_missing_key(index_json(&pool, &json!({})).await);
    assert_eq!(stored_keys(&pool).await, ["7:x.]\""]);
}

#[idempotent(key = r#"{headers["id"].trim()}:{lines[0].1}"#)]
async fn index_collections(
    _tx: &mut SqliteTransaction<'_>,
    headers: HashMap<String, &str>,
    lines: &[(u8, String)],
) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn an_absent_entry_is_a_missing_key() {
    let pool = migrated_pool().await;
    let headers = HashMap::from([("id".to_owned(), " a ")]);
    let lines = [(1, "b".to_owned())];
    assert_missing_key(index_collections(&pool, HashMap::new(), &lines).await);
    assert_missing_key(index_collections(&pool, headers.clone(), &[]).await);
    index_collections(&pool, headers, &lines).await.unwrap();
    assert_eq!(stored_keys(&pool).await, ["a:b"]);
}

#[idempotent(key = "{id.to_string()}")]
async fn stringify(_tx: &mut SqliteTransaction<'_>, id: impl ToString) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = r#"{event["id"].to_string()}"#)]
async fn stringify_entry(_tx: &mut SqliteTransaction<'_>, event: &Value) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn to_string_does_not_turn_json_null_into_a_key() {
    let pool = migrated_pool().await;
    assert_missing_key(stringify(&pool, Value::Null).await);
    assert_missing_key(stringify(&pool, &json!(" ")).await);
    assert_missing_key(stringify_entry(&pool, &json!({ "id": null })).await);
    stringify(&pool, json!("a")).await.unwrap();
    stringify(&pool, "null").await.unwrap();
    assert_eq!(stored_keys(&pool).await, ["\"a\"", "null"]);
}
