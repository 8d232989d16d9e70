//! Imports the history, deploys the converted handler, and then rolls the deploy back.

use futures_util::future::join_all;
use idempotent_runtime::replay;

use super::{import_responses, interim_version, old_service, old_version, pay, pay_with_old_check, payment_claim};

/// Sends the requests from 0 up to `count`, each twice and all at once.
async fn send<T>(count: u32, version: impl AsyncFn(&str) -> T) -> Vec<T> {
    join_all((0..count).flat_map(|key| [key, key]).map(async |key| version(&key.to_string()).await)).await
}

#[tokio::test]
async fn without_the_old_check_the_new_versions_messages_run_again() {
    let db = old_service().await;
    send(20, async |key| old_version(&db.app, 1, key).await).await;
    assert_eq!(import_responses(&db.app).await.unwrap(), [""; 0]);
    send(30, async |key| pay(&db.app, 1, key, 500).await.unwrap()).await;
    assert_eq!(db.count("payments").await, 30);

    send(30, async |key| old_version(&db.app, 1, key).await).await;
    assert_eq!(db.count("payments").await, 40);
}

#[tokio::test]
async fn with_the_old_check_each_message_runs_once() {
    let db = old_service().await;
    send(20, async |key| old_version(&db.app, 1, key).await).await;
    assert_eq!(import_responses(&db.app).await.unwrap(), [""; 0]);
    let deployed = send(30, async |key| interim_version(&db.app, 1, key).await).await;
    // The new version fails this request after its writes, so the old one has to run it.
    let claim = payment_claim(1, "30").unwrap();
    let failing = replay(&db.app, &claim, async |tx| -> sqlx::Result<()> {
        pay_with_old_check(tx, 1, "30", 500).await?;
        Err(sqlx::Error::RowNotFound)
    });
    failing.await.unwrap_err();
    assert_eq!(db.count("payments").await, 30);

    let rolled_back = send(40, async |key| old_version(&db.app, 1, key).await).await;
    assert!(rolled_back.starts_with(&deployed));
    assert_eq!(db.count("payments").await, 40);

    assert_eq!(import_responses(&db.app).await.unwrap(), [""; 0]);
    let deployed_again = send(40, async |key| pay(&db.app, 1, key, 500).await.unwrap().value().unwrap()).await;
    assert_eq!(deployed_again, rolled_back);
    assert_eq!(db.count("payments").await, 40);
}
