//! A batch function keeps the attributes that guard its handler, whatever words they contain.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt as _;
use guard_macro::require;
use idempotent_runtime::idempotent;
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::{World, record};

mod instrument {
    pub(super) use guard_macro::require;
}

#[idempotent(key = "{id}", batch(name = "trade_all", over = "id"))]
#[require(instrument != "HALTED")]
async fn trade(tx: &mut Transaction<'_, Db>, instrument: &str, id: &str) -> sqlx::Result<()> {
    record(tx, id).await
}

#[idempotent(key = "{id}", batch(name = "settle_all", over = "id"))]
#[cfg_attr(true, tracing::instrument(skip_all, fields(id = id)), require(instrument != "HALTED"))]
async fn settle(tx: &mut Transaction<'_, Db>, instrument: &str, id: &str) -> sqlx::Result<()> {
    record(tx, id).await
}

#[idempotent(key = "{id}", batch(name = "clear_all", over = "id"))]
#[instrument::require(market != "HALTED")]
async fn clear(tx: &mut Transaction<'_, Db>, market: &str, id: &str) -> sqlx::Result<()> {
    record(tx, id).await
}

#[tokio::test]
async fn a_guard_that_mentions_instrument_refuses_a_batch_too() {
    let world = World::new().await;
    let pool = &world.pool;
    for (state, is_allowed) in [("HALTED", false), ("OPEN", true)] {
        let calls = [
            trade(pool, state, "a").map(|result| result.is_ok()).boxed(),
            trade_all(pool, state, &["b"]).map(|result| result.is_ok()).boxed(),
            settle(pool, state, "c").map(|result| result.is_ok()).boxed(),
            settle_all(pool, state, &["d"]).map(|result| result.is_ok()).boxed(),
            clear(pool, state, "e").map(|result| result.is_ok()).boxed(),
            clear_all(pool, state, &["f"]).map(|result| result.is_ok()).boxed(),
        ];
        for (index, call) in calls.into_iter().enumerate() {
            let has_succeeded = AssertUnwindSafe(call).catch_unwind().await.ok();
            assert_eq!(has_succeeded, is_allowed.then_some(true), "{state}, call {index}");
        }
        assert_eq!(world.effects().await, if is_allowed { 6 } else { 0 });
    }
}
