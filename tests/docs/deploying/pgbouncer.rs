//! The advice on PgBouncer's modes and sqlx's statement cache.

use idempotent_runtime::{Claim, deliver};
use servers::Server;
use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection as _, Executor as _, PgConnection, PgPool, SqlStr};

use crate::harness::fixture::{Fixture, page};

const INSERT: &str = "INSERT INTO payments (cents) VALUES ($1)";

fn options(bouncer: &Server, cache_capacity: usize) -> PgConnectOptions {
    bouncer.url().parse::<PgConnectOptions>().unwrap().statement_cache_capacity(cache_capacity)
}

/// In transaction mode, this leaves an unnamed statement on both server connections, which PgBouncer uses in turn.
async fn run_another_client(bouncer: &Server) {
    let mut first = PgConnection::connect_with(&options(bouncer, 0)).await.unwrap();
    let mut second = PgConnection::connect_with(&options(bouncer, 0)).await.unwrap();
    for tx in [first.begin().await.unwrap(), second.begin().await.unwrap()] {
        tx.commit().await.unwrap();
    }
    for _ in 0..2 {
        first.prepare(SqlStr::from_static("DELETE FROM accounts WHERE id = $1")).await.unwrap();
    }
}

#[tokio::test]
async fn an_uncached_query_outside_a_transaction_executes_another_clients_statement() {
    for (cache_capacity, is_persistent) in [(0, true), (100, false)] {
        let db = Fixture::new().await;
        db.execute("INSERT INTO accounts VALUES (7, 0)").await;
        let bouncer = Server::pgbouncer(&db.database).await;
        let mut connection = PgConnection::connect_with(&options(&bouncer, cache_capacity)).await.unwrap();
        run_another_client(&bouncer).await;

        sqlx::query(INSERT).bind(7_i64).persistent(is_persistent).execute(&mut connection).await.unwrap();
        let rows = (db.count("payments").await, db.count("accounts").await);
        assert_eq!(rows, (0, 0), "sqlx is fixed: update the guide");
    }
}

#[tokio::test]
async fn deliveries_take_effect_once_even_without_the_cache() {
    let db = Fixture::new().await;
    let bouncer = Server::pgbouncer(&db.database).await;
    let pool = PgPool::connect_lazy_with(options(&bouncer, 0));
    for id in (0..20_i64).chain(0..20) {
        run_another_client(&bouncer).await;
        let claim = Claim::new("shop", id).unwrap();
        deliver(&pool, &claim, async |tx| sqlx::query(INSERT).bind(id).execute(&mut **tx).await).await.unwrap();
    }
    assert_eq!((db.count("payments").await, db.count("processed_messages").await), (20, 20));
}

#[tokio::test]
async fn in_session_mode_every_query_executes_its_own_statement() {
    let db = Fixture::new().await;
    let bouncer = Server::pgbouncer_in_session_mode(&db.database).await;
    for id in 0..20_i64 {
        let mut connection = PgConnection::connect(bouncer.url()).await.unwrap();
        run_another_client(&bouncer).await;
        sqlx::query(INSERT).bind(id).execute(&mut connection).await.unwrap();
    }
    assert_eq!(db.count("payments").await, 20);
}

#[tokio::test]
async fn a_path_that_is_set_for_the_login_applies_behind_the_pooler() {
    let page = page("deploying");
    let recipe = page.split('`').find(|code| code.starts_with("ALTER ROLE app")).unwrap();
    let db = Fixture::new().await;
    db.execute("CREATE SCHEMA billing").await;
    db.execute(&recipe.replace("ROLE app", "ROLE CURRENT_USER")).await;

    let pgbouncer = Server::pgbouncer(&db.database).await;
    let pool = PgPool::connect(pgbouncer.url()).await.unwrap();
    let mut tx = pool.begin().await.unwrap();
    let schema: String = sqlx::query_scalar("SELECT current_schema()::text").fetch_one(&mut *tx).await.unwrap();
    assert_eq!(schema, "billing");
}
