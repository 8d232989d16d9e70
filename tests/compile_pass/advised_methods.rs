//! The methods that the compiler's errors of any release advise, as they are written there.

use std::assert_matches;

use idempotent_runtime::{Error, idempotent};
use sqlx::SqliteTransaction;

#[derive(serde::Serialize)]
struct Data {
    id: String,
}

#[derive(serde::Serialize)]
struct Order {
    data: Option<Data>,
    version: String,
}

impl Order {
    fn data_id(&self) -> Option<&str> {
        Some(&self.data.as_ref()?.id)
    }

    fn number(&self) -> Option<i64> {
        self.version.parse().ok()
    }

    fn to_json(&self) -> serde_json::Value {
        serde_json::json!(self)
    }
}

#[idempotent(
    key = "{order.data_id()}:{id.to_string()}",
    sender = "{header.to_str().ok()}",
    sequence(entity = "{url.as_str()}", number = "order.number()", ties = "run"),
    fingerprint = "{order.to_json()}/{header.as_bytes()}"
)]
async fn converted(
    _tx: &mut SqliteTransaction<'_>,
    order: &Order,
    id: ulid::Ulid,
    url: &url::Url,
    header: &http::HeaderValue,
) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn every_advised_method_works() {
    let pool = super::migrated_pool().await;
    let (url, header) = ("https://example.com".parse().unwrap(), http::HeaderValue::from_static("shop"));
    let deliver = async |id: Option<&str>, version: &str| {
        let order = Order { data: id.map(|id| Data { id: id.to_owned() }), version: version.to_owned() };
        converted(&pool, &order, ulid::Ulid(1), &url, &header).await
    };
    assert!(deliver(Some("a"), "1").await.unwrap().is_processed());
    let error = deliver(Some("a"), "2").await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
    let error = deliver(None, "2").await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
}
