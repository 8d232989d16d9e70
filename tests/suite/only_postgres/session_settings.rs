//! Deliveries on connections with non-default settings.

use std::assert_matches;

use idempotent_runtime::Error;
use sqlx::Executor as _;

use crate::suite::harness::{World, beginning_with, claim, claim_in, deliver_to, record};

#[tokio::test]
async fn shorter_statement_timeout_still_returns_in_progress() {
    let world = World::with(beginning_with("SET statement_timeout = '1s'")).await;
    let mut holder = world.pool.begin().await.unwrap();
    assert!(claim_in(&mut holder, &claim("m")).await.unwrap());
    let error = world.deliver("m").await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::InProgress { .. }), "{error}");
}

#[tokio::test]
async fn errors_are_recognized_in_any_server_language() {
    let world = World::with(beginning_with("SET lc_messages = 'de_DE.UTF-8'")).await;
    let result = deliver_to(&world.pool, "m", async |tx| {
        record(tx, "m").await?;
        let error = tx.execute("SELECT * FROM missing").await.unwrap_err().to_string();
        assert!(error.contains("existiert nicht"), "{error}");
        Ok(())
    });
    let error = result.await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
    let committed = deliver_to(&world.pool, "m", async |tx| tx.execute("COMMIT").await.map(drop));
    let error = committed.await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: true, .. }), "{error}");
    assert!(world.deliver("m").await.unwrap().is_duplicate());
    world.run("DROP TABLE processed_messages").await;
    let error = world.deliver("m").await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
}
