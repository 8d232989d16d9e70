//! A server may refuse what only a shared transaction asks of it. That is no outage.

use idempotent_runtime::{Claim, Error, deliver_batch};
use servers::{Proxy, log};
use sqlx::Pool;

use crate::Db;
use crate::suite::batch::{labels, reasons_for_not_sharing};
use crate::suite::harness::{World, record};

/// Delivers through a proxy that turns a part of a statement into a syntax error.
async fn assert_runs_alone(refused: &str) {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    proxy.rewrite(refused, &"?".repeat(refused.len()));
    let pool = Pool::<Db>::connect(proxy.url()).await.unwrap();
    log::start();
    for call in 0..2 {
        let claims = (0..10).map(|index| Claim::new("tests", (call, index)));
        let results = deliver_batch(&pool, claims, async |tx, _| record(tx, "m").await).await;
        assert_eq!(labels(&results.unwrap()), ["processed"; 10], "{refused}");
    }
    assert_eq!(world.effects().await, 20);
    assert_eq!(reasons_for_not_sharing("refuses"), 1, "{}", log::text());
}

#[tokio::test]
async fn messages_run_alone_if_only_that_works() {
    if <Db as sqlx::Database>::NAME == "MySQL" {
        // Multi-primary Group Replication refuses this level.
        assert_runs_alone("SERIALIZABLE").await;
        assert_runs_alone("INSERT IGNORE").await;
    } else {
        assert_runs_alone("FROM pg_constraint").await;
    }
}

#[tokio::test]
async fn an_error_that_a_message_also_gets_alone_is_an_outage() {
    let world = World::new().await;
    world.run("DROP TABLE processed_messages").await;
    log::start();
    let claims = (0..10).map(|index| Claim::new("tests", index));
    let error = deliver_batch(&world.pool, claims, async |tx, _| record(tx, "m").await).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::NotMigrated { .. })), "{error}");
    assert_eq!(reasons_for_not_sharing(""), 0, "{}", log::text());
}
