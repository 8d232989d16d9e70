//! A deferred foreign key is checked for each message of a batch, in whichever schema it is.

use std::cell::Cell;

use idempotent_runtime::Claim;
use servers::log;
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Executor as _};

use crate::suite::harness::World;
use crate::suite::harness::batches::{deliver_batch, reasons_for_not_sharing};
use crate::suite::harness::results::labels;

#[tokio::test]
async fn a_later_message_does_not_repair_a_violation() {
    for (setup, schema) in [
        ("ATTACH ':memory:' AS shop", "shop"),
        (r#"ATTACH ':memory:' AS "the ""shop'""#, r#""the ""shop'""#),
        ("SELECT 1", "temp"),
        ("PRAGMA case_sensitive_like = on", "main"),
    ] {
        let world = World::with(PoolOptions::new().max_connections(1)).await;
        let tables = format!(
            "{setup};
            create table {schema}.customers (id int primary key);
            create table {schema}.orders (customer int references customers deferrable initially deferred)"
        );
        world.pool.execute(AssertSqlSafe(tables)).await.unwrap();
        log::start();

        let statements = ["INSERT INTO orders VALUES (404)", "INSERT INTO customers VALUES (404)"];
        let claims = (0..2).map(|id| Claim::new("tests", id));
        let runs = Cell::new(0);
        let batch = deliver_batch(&world.pool, claims, async |tx, index| {
            runs.set(runs.get() + 1);
            tx.execute(statements[index]).await
        });
        assert_eq!(labels(&batch.await.unwrap()), ["failed", "processed"], "{schema}");
        assert_eq!(runs.get(), 2, "no body may run in a shared transaction");
        assert_eq!(reasons_for_not_sharing("deferred foreign key"), 1, "{}", log::text());
    }
}
