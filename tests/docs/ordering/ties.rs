//! What `ties = "run"` does to two events with one number.

use std::assert_matches;

use futures_util::future::try_join_all;
use idempotent_runtime::{UnixSeconds, idempotent};
use sqlx::{PgPool, PgTransaction};

use crate::harness::fixture::Fixture;

/// How many deliveries of one event overlap.
const COPIES: usize = 8;

struct Labelled {
    id: &'static str,
    ticket: i64,
    created: UnixSeconds,
    labels: &'static [&'static str],
}

#[idempotent(key = "{event.id}", sequence(entity = "{event.ticket}", number = "event.created", ties = "run"))]
async fn set_labels(tx: &mut PgTransaction<'_>, event: &Labelled, result: sqlx::Result<()>) -> sqlx::Result<()> {
    let update = "UPDATE tickets SET labels = $1 WHERE id = $2";
    sqlx::query(update).bind(event.labels).bind(event.ticket).execute(&mut **tx).await?;
    result
}

/// Delivers overlapping copies, and returns the ticket's labels afterwards.
async fn send(pool: &PgPool, event: &Labelled) -> Vec<String> {
    try_join_all((0..COPIES).map(|_| set_labels(pool, event, Ok(())))).await.unwrap();
    sqlx::query_scalar("SELECT labels FROM tickets").fetch_one(pool).await.unwrap()
}

#[tokio::test]
async fn the_retry_of_an_older_tied_event_overwrites_the_newer() {
    let db = Fixture::new().await;
    db.execute("CREATE TABLE tickets (id bigint, labels text[]); INSERT INTO tickets VALUES (7, '{}')").await;
    let older = Labelled { id: "evt_1", ticket: 7, created: UnixSeconds(1_700_000_000), labels: &["a"] };
    let newer = Labelled { id: "evt_2", labels: &["a", "b"], ..older };

    let failed = set_labels(&db.owner, &older, Err(sqlx::Error::RowNotFound)).await;
    assert_matches!(failed, Err(sqlx::Error::RowNotFound));
    assert_eq!(send(&db.owner, &newer).await, ["a", "b"]);
    assert_eq!(send(&db.owner, &older).await, ["a"]);
    assert_eq!(send(&db.owner, &newer).await, ["a"], "a redelivery of the newer event");
}
