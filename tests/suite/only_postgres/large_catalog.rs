//! Other tenants' tables add nothing to the work of `migrate_in` and `purge`.

use idempotent_runtime::{migrate_in, purge};
use servers::Server;
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, Executor as _, PgPool};

/// Adds 500 partitioned tables, each with an unlogged partition and a view.
async fn add_tables(pool: &PgPool, schema: &str) {
    let sql = format!(
        "CREATE SCHEMA {schema};
        DO $$ BEGIN FOR n IN 1..500 LOOP
            EXECUTE format('CREATE TABLE {schema}.t%s (id int) PARTITION BY LIST (id)', n);
            EXECUTE format('CREATE UNLOGGED TABLE {schema}.p%s PARTITION OF {schema}.t%1$s DEFAULT', n);
            EXECUTE format('CREATE VIEW {schema}.v%s AS TABLE {schema}.t%1$s', n);
        END LOOP; END $$;
        ANALYZE"
    );
    pool.execute(AssertSqlSafe(sql)).await.unwrap();
}

/// Counts the buffers that the two calls read, once the session's caches are filled.
async fn count_buffers(pool: &PgPool) -> i64 {
    for _ in 0..2 {
        pool.execute("SELECT pg_stat_statements_reset()").await.unwrap();
        migrate_in(pool, "public").await.unwrap();
        purge(pool).await.unwrap();
    }
    let buffers = "SELECT sum(shared_blks_hit + shared_blks_read)::bigint FROM pg_stat_statements";
    sqlx::query_scalar(buffers).fetch_one(pool).await.unwrap()
}

#[tokio::test]
async fn more_tables_add_no_reads() {
    let server = Server::own_postgres_with("-c shared_preload_libraries=pg_stat_statements -c autovacuum=off").await;
    let database = server.database().await;
    let pool = PgPoolOptions::new().max_connections(1).connect(database.url()).await.unwrap();
    pool.execute("CREATE EXTENSION pg_stat_statements").await.unwrap();

    // The planner rightly scans a catalog that is small.
    add_tables(&pool, "first").await;
    let before = count_buffers(&pool).await;
    for schema in ["second", "third", "fourth"] {
        add_tables(&pool, schema).await;
    }
    let after = count_buffers(&pool).await;
    assert!(after <= before + before / 10, "{before} buffers, and then {after}");
}
