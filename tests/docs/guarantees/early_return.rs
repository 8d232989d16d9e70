//! The rule that any `Ok` advances the position.

use idempotent_runtime::{Outcome, idempotent};
use sqlx::PgTransaction;

use crate::harness::fixture::Fixture;

/// An announcement has no result, and the same number as the result that follows it.
struct Round {
    id: &'static str,
    season: i64,
    number: i64,
    result: Option<i64>,
}

#[idempotent(key = "{round.id}", sequence(entity = "{round.season}", number = "round.number", ties = "skip"))]
async fn record_result(tx: &mut PgTransaction<'_>, round: &Round) -> sqlx::Result<()> {
    let Some(cents) = round.result else { return Ok(()) };
    sqlx::query("INSERT INTO payments (cents) VALUES ($1)").bind(cents).execute(&mut **tx).await.map(drop)
}

#[tokio::test]
async fn an_early_return_skips_the_next_message_with_its_number() {
    let db = Fixture::new().await;
    let announcement = Round { id: "evt_1", season: 7, number: 1, result: None };
    assert_eq!(record_result(&db.app, &announcement).await.unwrap(), Outcome::Processed(()));

    let result = Round { id: "evt_2", season: 7, number: 1, result: Some(500) };
    assert_eq!(record_result(&db.app, &result).await.unwrap(), Outcome::Stale);
    assert_eq!(db.count("payments").await, 0);
}
