//! The advice for running behind PgBouncer without sqlx's statement cache.
#![expect(dead_code, reason = "`runbook::erase` tests the rest of the page")]

use idempotent_runtime::idempotent;
use servers::Server;
use sqlx::PgTransaction;

use crate::fixture::Fixture;

include_page!("operating");

#[idempotent(key = "{id}")]
async fn select_enum(tx: &mut PgTransaction<'_>, id: u32, persistent: bool) -> sqlx::Result<()> {
    let query = sqlx::query("SELECT 'paid'::order_status, ARRAY['open'::order_status]");
    query.persistent(persistent).fetch_one(&mut **tx).await.map(drop)
}

#[tokio::test]
async fn both_remedies_let_a_new_connection_select_an_enum() {
    let db = Fixture::new().await;
    db.execute("CREATE TYPE order_status AS ENUM ('open', 'paid')").await;
    let bouncer = Server::pgbouncer(&db.database).await;
    let uncached = bouncer.url().parse::<PgConnectOptions>().unwrap().statement_cache_capacity(0);

    let pool = PgPool::connect_lazy_with(uncached.clone());
    let error = select_enum(&pool, 0, true).await.expect_err("sqlx is fixed: remove the advice from the guide");
    assert!(error.to_string().contains("unnamed prepared statement does not exist"), "{error}");

    let pool = PgPool::connect_lazy_with(uncached);
    assert!(select_enum(&pool, 0, false).await.unwrap().is_processed());

    let pool = connect(bouncer.url()).await.unwrap();
    futures_util::future::try_join_all((1..40).map(|id| select_enum(&pool, id, true))).await.unwrap();
    assert_eq!(db.count("processed_messages").await, 40);
}
