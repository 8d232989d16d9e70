//! Galera can report a conflict at any statement, including the one that creates the savepoint of a `join`.

use std::assert_matches;

use idempotent_runtime::{Error, is_transient, join};
use servers::Proxy;
use sqlx::MySqlPool;

use crate::suite::harness::{World, claim, record};

#[tokio::test]
async fn a_conflict_at_the_savepoint_is_a_lost_transaction() {
    const SAVEPOINT: &str =
        "SAVEPOINT idempotent_join_1; RELEASE SAVEPOINT idempotent_join_1; SAVEPOINT idempotent_join_1";

    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = MySqlPool::connect(proxy.url()).await.unwrap();
    let conflict = format!("ROLLBACK; {}", crate::raise("1213", "conflict"));
    proxy.rewrite(SAVEPOINT, &format!("{conflict:width$}", width = SAVEPOINT.len()));

    let mut tx = pool.begin().await.unwrap();
    let error = join(&mut tx, &claim("m"), async |tx| record(tx, "m").await).await.unwrap_err();

    assert_eq!(proxy.replacements(), 1);
    assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
    assert!(is_transient(&error), "{error}");
}
