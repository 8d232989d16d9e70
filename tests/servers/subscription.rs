//! Logical replication between two PostgreSQL databases.

use sqlx::{AssertSqlSafe, Executor as _, PgPool};

use crate::database::Database;
use crate::wait::eventually;

/// A subscription that has the name of its publication.
pub struct Subscription {
    publisher: PgPool,
    slot: String,
}

impl Subscription {
    /// The options that the server needs.
    pub const SERVER_OPTIONS: &str = "-c wal_level=logical -c wal_retrieve_retry_interval=100ms \
        -c max_logical_replication_workers=10 -c max_worker_processes=12";

    /// Subscribes `target` to the changes that `source` publishes from now on. Both may be on one server.
    pub async fn create(source: &Database, publication: &str, target: &Database) -> Self {
        let publisher = PgPool::connect(source.url()).await.expect("the publisher");
        let subscriber = PgPool::connect(target.url()).await.expect("the subscriber");

        // On one server, CREATE SUBSCRIPTION would wait for its own transaction if it created the slot.
        let slot = format!("slot_{:x}", fastrand::u64(..));
        let create_slot = sqlx::query("SELECT FROM pg_create_logical_replication_slot($1, 'pgoutput')").bind(&slot);
        publisher.execute(create_slot).await.expect("a replication slot");
        let subscribe = format!(
            "CREATE SUBSCRIPTION {publication} CONNECTION '{}' PUBLICATION {publication}
             WITH (create_slot = false, slot_name = {slot}, copy_data = false, synchronous_commit = local)",
            source.url()
        );
        subscriber.execute(AssertSqlSafe(subscribe)).await.expect("a subscription");
        Self { publisher, slot }
    }

    /// Waits until the subscriber has applied everything that is committed now.
    pub async fn catch_up(&self) {
        let query = sqlx::query_scalar("SELECT pg_current_wal_flush_lsn()::text");
        let end: String = query.fetch_one(&self.publisher).await.expect("the end of the log");
        eventually("the subscriber has caught up", async || {
            let sql = "SELECT confirmed_flush_lsn >= $1::pg_lsn FROM pg_replication_slots WHERE slot_name = $2";
            sqlx::query_scalar(sql).bind(&end).bind(&self.slot).fetch_one(&self.publisher).await.expect("the slot")
        })
        .await;
    }
}
