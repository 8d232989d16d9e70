//! The signatures that `join` and `batch` accept and generate.

use std::collections::HashMap;
use std::sync::Arc;

use idempotent_runtime::guide::{batches, errors, guarantees, observability, tenants, testing, transactions, upgrading};
use idempotent_runtime::{
    Batch, Claim, Error, Outcome, deliver_batch, idempotent, join, join_each, join_replay, migrate, migrate_in,
    replay_batch,
};
use sqlx::{MySqlConnection, MySqlPool, PgPool, PgTransaction, SqliteConnection, SqlitePool, SqliteTransaction};

struct Shop {
    tenant: String,
}

impl Shop {
    #[idempotent(key = "{id}", sender = "{self.tenant}", batch(name = "sell_all", over = "id"))]
    async fn sell(&self, tx: &mut SqliteTransaction<'_>, id: &str, prefix: String) -> sqlx::Result<String> {
        Ok(prefix + id)
    }
}

#[idempotent(key = r#"{headers["id"]}"#, join)]
async fn join_connection(connection: &mut SqliteConnection, headers: &HashMap<&str, u8>) -> sqlx::Result<i64> {
    sqlx::query_scalar("SELECT 1").fetch_one(connection).await
}

#[idempotent(key = "{id}", each = "id in ids", join)]
async fn join_items(tx: &mut SqliteTransaction<'_>, ids: Vec<u8>) -> sqlx::Result<usize> {
    Ok(ids.len())
}

#[idempotent(key = "{id}", sequence(entity = "{id}", number = "id", ties = "skip"), wait = "0s", replay, join)]
async fn join_static(tx: &mut PgTransaction<'static>, id: u64) -> anyhow::Result<u64> {
    Ok(id)
}

#[idempotent(key = "{id}", isolation = "serializable", replay, batch(name = "postgres_batch", over = "id"))]
async fn postgres_single(tx: &mut PgTransaction<'_>, id: String, #[claim] claim: &Claim) -> anyhow::Result<String> {
    Ok(claim.idempotency_key(&id))
}

#[idempotent(key = "{id}", isolation = "repeatable read", batch(name = "mysql_batch", over = "id"))]
async fn mysql_single(connection: &mut MySqlConnection, id: &u64) -> sqlx::Result<i32> {
    sqlx::query_scalar("SELECT 1").fetch_one(connection).await
}

/// Checked by the compiler: every call can be spawned.
fn spawn_everything(postgres: Arc<PgPool>, mysql: Arc<MySqlPool>, claim: Claim) {
    tokio::spawn(async move {
        let _: anyhow::Result<Vec<anyhow::Result<Outcome<String>>>> = postgres_batch(&postgres, &[String::new()]).await;
        let _: sqlx::Result<Vec<sqlx::Result<Outcome<i32>>>> = mysql_batch(&mysql, &[1]).await;
        migrate_in(&postgres, "tenant").await?;
        deliver_batch(&mysql, [Ok(claim.clone())], async |tx, _| sqlx::query("DO 1").execute(&mut **tx).await).await?;
        let keys = vec![String::new()];
        let claims = keys.iter().map(|key| Claim::new("billing", key));
        replay_batch(&postgres, claims, async |_, index| Ok::<_, sqlx::Error>(index)).await?;

        let mut tx = postgres.begin().await?;
        let _: anyhow::Result<Outcome<u64>> = join_static(&mut tx, 1).await;
        join(&mut tx, &claim, async |tx| sqlx::query("SELECT 1").execute(&mut **tx).await).await?;
        join_replay(&mut tx, &claim, async |_| Ok::<_, sqlx::Error>(1)).await?;
        join_each(&mut tx, vec![(claim, 1)], async |_, new| Ok::<_, sqlx::Error>(new)).await
    });
}

#[tokio::test]
async fn batches_take_a_slice_and_joined_handlers_a_transaction() -> sqlx::Result<()> {
    let database = servers::Database::sqlite().await;
    let pool = SqlitePool::connect(database.url()).await?;
    migrate(&pool).await?;

    let shop = Shop { tenant: "acme".to_owned() };
    assert_eq!(shop.sell(&pool, "a", "#".to_owned()).await?, Outcome::Processed("#a".to_owned()));
    let results = shop.sell_all(&pool, &["a", "b"], "#".to_owned()).await?;
    assert!(matches!(&results[..], [Ok(Outcome::Duplicate), Ok(Outcome::Processed(text))] if text == "#b"));

    let headers = HashMap::from([("id", 1)]);
    let error = join_connection(&mut *pool.acquire().await?, &headers).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::NoTransaction { .. })));
    let mut tx = pool.begin().await?;
    assert_eq!(join_connection(&mut tx, &headers).await?, Outcome::Processed(1));
    let batch: Batch<usize> = join_items(&mut tx, vec![1, 2, 1]).await?;
    assert_eq!(batch.output, Some(2));
    tx.commit().await
}
