//! `#[instrument]` above `#[idempotent]` covers the body, and below it the whole call.

use std::sync::{Arc, Mutex};

use idempotent_runtime::{Claim, idempotent};
use sqlx::{SqlitePool, SqliteTransaction};
use tracing::span::{Attributes, Id};
use tracing::{Subscriber, instrument};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use super::migrated_pool;

#[instrument(skip(tx, claim), fields(key = claim.idempotency_key("a"), length = id.len()), err, ret)]
#[idempotent(key = "{id}", batch(name = "all_above", over = "id"))]
async fn above(tx: &mut SqliteTransaction<'_>, id: &str, #[claim] claim: &Claim) -> sqlx::Result<i64> {
    sqlx::query_scalar("SELECT 1").fetch_one(&mut **tx).await
}

#[idempotent(key = "{id}", batch(name = "all_below", over = "id"))]
#[instrument(skip(claim, tx), fields(trimmed = id.trim()), err, ret)]
async fn below(tx: &mut SqliteTransaction<'_>, id: &str, #[claim] claim: &Claim) -> sqlx::Result<String> {
    sqlx::query_scalar("SELECT ?").bind(claim.idempotency_key("a")).fetch_one(&mut **tx).await
}

#[idempotent(key = "{id}", replay, allow(replay_without_sender))]
#[cfg_attr(all(), tracing::instrument(skip(pool, claim), fields(size = pool.size())))]
async fn skip_pool(_tx: &mut SqliteTransaction<'_>, mut id: u8, #[claim] claim: &Claim) -> anyhow::Result<String> {
    id += 1;
    Ok(claim.idempotency_key(&id.to_string()))
}

#[instrument]
#[idempotent(key = "{id}", each = "id in ids")]
#[instrument]
async fn skip_nothing(_tx: &mut SqliteTransaction<'_>, mut ids: Vec<u8>) -> sqlx::Result<Option<u8>> {
    Ok(ids.pop())
}

#[instrument(skip(tx), err)]
#[idempotent(key = "{id}", join)]
#[instrument(skip(tx), err)]
async fn joined(tx: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<i64> {
    sqlx::query_scalar("SELECT 1").fetch_one(&mut **tx).await
}

struct Transfer {
    tx: u8,
}

/// Neither `tx` in the attribute means the parameter.
#[idempotent(key = "{transfer.tx}")]
#[instrument(skip(pool, transfer), fields(tx = transfer.tx))]
async fn field_named_tx(tx: &mut SqliteTransaction<'_>, transfer: &Transfer) -> sqlx::Result<i64> {
    sqlx::query_scalar("SELECT 1").fetch_one(&mut **tx).await
}

/// `macro_rules!` puts an invisible group around each of these fragments.
macro_rules! with_fragments {
    ($attribute:meta, $argument:meta, $skip:path, $claim:expr) => {
        #[idempotent(key = "{id}")]
        #[$attribute]
        #[instrument($argument)]
        #[instrument($skip(claim, pool))]
        #[instrument(skip(pool, $claim))]
        #[cfg_attr(true, instrument(level = "debug", $argument))]
        async fn from_macro(_tx: &mut SqliteTransaction<'_>, id: u8, #[claim] claim: &Claim) -> sqlx::Result<String> {
            Ok(claim.idempotency_key("a"))
        }
    };
}
with_fragments!(instrument(skip(claim)), skip(claim, pool), skip, claim);

/// With a `static`, the handler passes its parameters on to a shared body.
#[idempotent(key = "{id}", batch(name = "all_conditional", over = "id"))]
async fn conditional(
    _tx: &mut SqliteTransaction<'_>,
    id: u8,
    #[cfg_attr(true, allow(unused_variables), cfg(false))] absent: u8,
) -> sqlx::Result<u8> {
    static STEP: u8 = 1;
    Ok(id + STEP)
}

fn spawn(pool: SqlitePool) {
    tokio::spawn(async move {
        above(&pool, "a").await?;
        let _ = all_above(&pool, &["a"]).await?;
        below(&pool, "a").await?;
        skip_nothing(&pool, vec![1]).await?;
        joined(&mut pool.begin().await?, 1).await?;
        field_named_tx(&pool, &Transfer { tx: 1 }).await?;
        conditional(&pool, 1).await?;
        from_macro(&pool, 1).await?;
        skip_pool(&pool, 1).await
    });
}

/// Records the names of the spans that this module creates.
struct SpanNames(Arc<Mutex<Vec<&'static str>>>);

impl<S: Subscriber> Layer<S> for SpanNames {
    fn on_new_span(&self, span: &Attributes<'_>, _: &Id, _: Context<'_, S>) {
        if span.metadata().target() == module_path!() {
            self.0.lock().unwrap().push(span.metadata().name());
        }
    }
}

#[tokio::test]
async fn the_order_decides_what_has_a_span() {
    let names = Arc::default();
    // Global, because SQLite's worker thread also enters and closes the spans.
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(SpanNames(Arc::clone(&names))))
        .unwrap();
    let take_names = || std::mem::take(&mut *names.lock().unwrap());
    let pool = migrated_pool().await;

    for expected in [vec!["above", "below"], vec!["below"]] {
        above(&pool, "a").await.unwrap();
        below(&pool, "a").await.unwrap();
        assert_eq!(take_names(), expected);
    }
    let _ = all_above(&pool, &["a", "b", "c"]).await.unwrap();
    let _ = all_below(&pool, &["a", "b", "c"]).await.unwrap();
    assert_eq!(take_names(), ["above", "above"]);
}
