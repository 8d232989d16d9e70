//! The first request of a `join` opens a cursor, whose name later deliveries use again.

use std::assert_matches;

use idempotent_runtime::{Disposition, Error, Outcome, join};
use servers::Proxy;
use sqlx::pool::PoolOptions;
use sqlx::{Executor as _, PgPool};

use crate::suite::harness::cancelled_join::cancel_join;
use crate::suite::harness::{Tx, World, claim, deliver_to, drop_after, record};

/// Runs outer handlers one after the other. Each cancels two inner deliveries, and then finishes a third.
async fn deliver_after_cancellations(tx: &mut Tx<'_>, prefix: &str) -> sqlx::Result<()> {
    for round in 0..3 {
        let [outer, inner] = ["outer", "inner"].map(|name| claim(&format!("{prefix} {name} {round}")));
        let delivery = join(tx, &outer, async |tx| {
            for _ in 0..2 {
                assert!(drop_after(1, join(tx, &inner, async |tx| record(tx, "cancelled").await)).await.is_none());
                tx.execute("SELECT 1").await?;
            }
            join(tx, &inner, async |tx| record(tx, "m").await).await
        });
        assert_eq!(Box::pin(delivery).await?, Outcome::Processed(Outcome::Processed(())));
    }
    Ok(())
}

#[tokio::test]
async fn a_join_that_is_cancelled_at_its_first_request_does_not_fail_later_ones() {
    let world = World::new().await;
    // The proxy runs on the test's only thread, so no reply can arrive during the poll that sends its request.
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PgPool::connect(proxy.url()).await.unwrap();
    let mut tx = pool.begin().await.unwrap();
    deliver_after_cancellations(&mut tx, "application").await.unwrap();
    tx.commit().await.unwrap();
    deliver_to(&pool, "m", async |tx| deliver_after_cancellations(tx, "handler").await).await.unwrap();
    assert_eq!((world.effects().await, world.claims().await), (6, 13));
}

#[tokio::test]
async fn a_refused_commit_is_retried_and_leaves_its_connection_clean() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let mut connection = world.pool.acquire().await.unwrap();
    let mut tx = sqlx::Connection::begin(&mut *connection).await.unwrap();
    cancel_join(&mut tx, &claim("m")).await.unwrap();
    let error = tx.commit().await.unwrap_err();
    assert!(error.to_string().contains("cannot commit an unfinished join"), "{error}");
    assert_eq!(Disposition::of(&error), Disposition::Retry, "{error}");

    assert!(connection.fetch_all("SELECT name FROM pg_cursors").await.unwrap().is_empty());
    connection.execute("INSERT INTO effects VALUES ('autocommitted')").await.unwrap();
    assert_eq!(world.effect_ids().await, ["autocommitted"]);
    drop(connection);
    assert!(world.deliver("m").await.unwrap().is_processed());
}

#[tokio::test]
async fn a_body_that_closes_the_cursor_or_commits_is_retried_and_stores_nothing() {
    let world = World::new().await;
    for statement in ["CLOSE ALL", "COMMIT", "COMMIT AND CHAIN", "COMMIT; BEGIN"] {
        let body = async |tx: &mut Tx<'_>| {
            record(tx, "before").await?;
            tx.execute(statement).await?;
            record(tx, "after").await
        };
        let error = join(&mut world.pool.begin().await.unwrap(), &claim("m"), body).await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::TransactionLost { .. }), "{statement}: {error}");
        assert_eq!(Disposition::of(&error), Disposition::Retry, "{statement}: {error}");
        assert_eq!((world.effects().await, world.claims().await), (0, 0), "{statement}");
    }
}
