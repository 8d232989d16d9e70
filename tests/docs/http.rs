//! The recipes of the HTTP page.

use idempotent_runtime::{Claim, Error, deliver};
use serde_json::Value;

use crate::fixture::Fixture;

include_page!("http");

#[tokio::test]
async fn a_response_is_replayed_only_for_the_same_account_and_body() {
    let db = Fixture::new().await;
    let body = br#"{"cents": 500}"#;
    assert_eq!(create_payment(&db.app, 1, Some("k"), body).await.unwrap(), Outcome::Processed(1));
    assert_eq!(create_payment(&db.app, 1, Some("k"), body).await.unwrap(), Outcome::Replayed(1));
    assert_eq!(create_payment(&db.app, 2, Some("k"), body).await.unwrap(), Outcome::Processed(2));

    let error = create_payment(&db.app, 1, Some("k"), br#"{"cents": 900}"#).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. })), "{error}");
}

#[tokio::test]
async fn only_a_request_without_a_key_runs_again() {
    let db = Fixture::new().await;
    let request = async |key| on_request(&db.app, 1, key, br#"{"cents": 500}"#).await;
    assert_eq!(request(None).await.unwrap(), Outcome::Processed(1));
    assert_eq!(request(None).await.unwrap(), Outcome::Processed(2));
    assert_eq!(request(Some("k")).await.unwrap(), Outcome::Processed(3));
    assert_eq!(request(Some("k")).await.unwrap(), Outcome::Replayed(3));

    let error = request(Some(" ")).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::MissingKey { .. })), "{error}");
    assert_eq!(db.count("payments").await, 3);
    assert_eq!(db.count("processed_messages").await, 1);
}

#[tokio::test]
async fn a_json_fingerprint_ignores_layout_but_tells_integers_from_floats() {
    let db = Fixture::new().await;
    let request = async |body: &str| {
        let claim = Claim::new("json", "k")?.fingerprint(body.parse::<Value>().unwrap());
        deliver(&db.app, &claim, async |_| Ok::<_, sqlx::Error>(())).await
    };
    assert!(request(r#"{"a":10,"b":1}"#).await.unwrap().is_processed());
    assert!(request(r#"{ "b": 1, "a": 10 }"#).await.unwrap().is_duplicate());
    let error = request(r#"{"a":10.0,"b":1}"#).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. })), "{error}");
}
