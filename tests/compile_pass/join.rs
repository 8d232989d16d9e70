//! `join` keeps the transaction parameter as written.

use idempotent_runtime::Outcome::{Duplicate, Processed, Replayed};
use idempotent_runtime::{Claim, Database, KeyPart, idempotent};
use sqlx::{Sqlite, SqliteConnection, SqliteTransaction, Transaction};

use super::migrated_pool;

type Tx = Transaction<'static, Sqlite>;

async fn echo(tx: &mut Tx, number: i64) -> sqlx::Result<i64> {
    sqlx::query_scalar("SELECT ?").bind(number).fetch_one(&mut **tx).await
}

#[idempotent(key = "{id}", join)]
async fn join_static(tx: &mut Transaction<'static, Sqlite>, id: i64) -> sqlx::Result<i64> {
    echo(tx, id).await
}

#[idempotent(key = "{id}", fingerprint = "{cents}", wait = "0s", replay, join, allow(replay_without_sender))]
async fn join_alias(#[tx] tx: &mut Tx, id: &str, cents: i64) -> anyhow::Result<i64> {
    Ok(echo(tx, cents).await?)
}

#[idempotent(key = "{id}", join)]
async fn join_connection(connection: &mut SqliteConnection, id: &str, #[claim] claim: &Claim) -> sqlx::Result<i64> {
    sqlx::query_scalar("SELECT length(?)").bind(claim.idempotency_key(id)).fetch_one(connection).await
}

#[idempotent(key = "{id}", each = "id in ids", join)]
async fn join_items<'t, 'c>(tx: &'t mut SqliteTransaction<'c>, ids: Vec<&str>) -> sqlx::Result<String> {
    sqlx::query_scalar("SELECT ?").bind(ids.concat()).fetch_one(&mut **tx).await
}

#[idempotent(key = "{id}", join)]
async fn join_generic<DB: Database>(_: &mut Transaction<'_, DB>, id: impl KeyPart) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", join)]
async fn join_projection(#[tx] _: &mut <Sqlite as sqlx::Database>::Connection, id: u8) -> sqlx::Result<()> {
    Ok(())
}

struct Counter(u8);

impl Counter {
    #[idempotent(key = "{id}", join)]
    async fn join_method<'a>(&mut self, id: &'a str, tx: &mut SqliteTransaction<'_>) -> sqlx::Result<&'a str> {
        self.0 += 1;
        join_generic(tx, id).await?;
        Ok(id)
    }
}

#[idempotent(key = "{id}", batch(name = "join_from_batch", over = "id"))]
async fn join_from_handler(tx: &mut SqliteTransaction<'_>, id: &str) -> sqlx::Result<bool> {
    Ok(Counter(0).join_method(id, tx).await?.is_processed())
}

#[tokio::test]
async fn every_form_runs_in_the_callers_transaction_and_can_be_spawned() -> anyhow::Result<()> {
    let pool = migrated_pool().await;
    let task = tokio::spawn(async move {
        // The rollback makes every message new again.
        for _ in 0..2 {
            let mut tx = pool.begin().await?;
            assert_eq!(join_static(&mut tx, 1).await?, Processed(1));
            assert_eq!(join_static(&mut tx, 1).await?, Duplicate);
            assert_eq!(join_alias(&mut tx, "a", 5).await?, Processed(5));
            assert_eq!(join_alias(&mut tx, "a", 5).await?, Replayed(5));
            assert_eq!(join_connection(&mut tx, "a").await?, Processed(36));
            assert_eq!(join_items(&mut tx, vec!["a", "a", "b"]).await?.output.as_deref(), Some("ab"));
            assert_eq!(Counter(0).join_method("a", &mut tx).await?, Processed("a"));
            assert_eq!(join_generic(&mut tx, "a").await?, Duplicate);
            tx.rollback().await?;
        }
        assert_eq!(join_from_handler(&pool, "a").await?, Processed(true));
        assert_eq!(join_from_batch(&pool, &["b"]).await?, [Processed(true)]);
        Ok(())
    });
    task.await?
}
