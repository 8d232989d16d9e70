//! Overlapping deliveries to a handler with `replay`, whose response shows which run a copy got.

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, Database, Outcome, replay};
use sqlx::Pool;

use super::COPIES;

/// Delivers overlapping copies to a body that returns `response`.
async fn send<DB: Database>(pool: &Pool<DB>, claim: Claim, response: i64) -> sqlx::Result<Vec<Outcome<i64>>> {
    try_join_all((0..COPIES).map(|_| replay(pool, &claim, async |_| Ok(response)))).await
}

pub(super) async fn assert_runs_once<DB: Database>(pool: &Pool<DB>, claim: Claim, response: i64) {
    let mut outcomes = send(pool, claim, response).await.unwrap();
    outcomes.retain(|outcome| *outcome != Outcome::Replayed(response));
    assert_eq!(outcomes, [Outcome::Processed(response)]);
}

pub(super) async fn assert_skipped<DB: Database>(pool: &Pool<DB>, claim: Claim, expected: Outcome<i64>) {
    assert_eq!(send(pool, claim.clone(), 0).await.unwrap(), vec![expected; COPIES], "{claim:?}");
}
