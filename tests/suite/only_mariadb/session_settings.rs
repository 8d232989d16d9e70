//! Deliveries on connections with non-default settings.

use futures_util::future::join_all;
use idempotent_runtime::{Outcome, deliver_each, join, purge, replay, testing};
use sqlx::{AssertSqlSafe, Executor as _, MySqlPool, MySqlTransaction};

use crate::suite::harness::cancelled_join::{cancel_join, inner_claims};
use crate::suite::harness::results::labels;
use crate::suite::harness::{World, beginning_with, claim, deliver_to, record};

#[tokio::test]
async fn autocommit_setting_is_restored() {
    for (statement, expected) in [("SET autocommit = 0", 0), ("SET autocommit = 1", 1)] {
        let world = World::with(beginning_with(statement).max_connections(1)).await;
        let setting =
            async || sqlx::query_scalar::<_, i64>("SELECT @@autocommit").fetch_one(&world.pool).await.unwrap();
        for key in ["m", "m", "n"] {
            world.deliver(key).await.unwrap();
            assert_eq!(setting().await, expected);
        }
        let batch = vec![(claim("a"), ()), (claim("b"), ())];
        deliver_each(&world.pool, batch, async |tx, _| record(tx, "batch").await).await.unwrap();
        deliver_to(&world.pool, "fails", async |_| Err::<(), _>(sqlx::Error::RowNotFound)).await.unwrap_err();
        assert_eq!((setting().await, world.effects().await), (expected, 3));
    }
}

/// The pooled connection has an open transaction whose snapshot predates the claim.
#[tokio::test]
async fn old_snapshot_does_not_hide_a_claim() {
    for begin in ["SET autocommit = 0", "START TRANSACTION"] {
        let world = World::with(beginning_with(begin).max_connections(1)).await;
        world.pool.execute("SELECT * FROM processed_messages").await.unwrap();
        let other = MySqlPool::connect(world.database.url()).await.unwrap();
        assert!(deliver_to(&other, "m", async |tx| record(tx, "m").await).await.unwrap().is_processed());
        assert!(world.deliver("m").await.unwrap().is_duplicate());
    }
}

/// A comment commits after the first read of four transactions, which each deliver it again and then a reply to it.
#[tokio::test]
async fn the_caller_of_join_sees_a_newer_duplicates_rows_only_at_read_committed() {
    for (begin, expected) in [("BEGIN", "orphan"), ("SET TRANSACTION ISOLATION LEVEL READ COMMITTED; BEGIN", "reply")] {
        // With this setting on, MariaDB reports a conflict instead of the duplicate.
        let world = World::with(beginning_with("SET @none = NULL /*M! , innodb_snapshot_isolation = 0 */")).await;
        let mut callers = Vec::new();
        for _ in 0..4 {
            let mut tx = world.pool.begin_with(begin).await.unwrap();
            tx.execute("SELECT * FROM effects").await.unwrap();
            callers.push(tx);
        }
        assert!(world.deliver("comment").await.unwrap().is_processed());

        let store_reply = async |tx: &mut MySqlTransaction<'_>| {
            let parent = tx.fetch_optional("SELECT id FROM effects WHERE id = 'comment'").await?;
            record(tx, if parent.is_some() { "reply" } else { "orphan" }).await
        };
        join_all(callers.into_iter().map(async |mut tx| {
            let comment = join(&mut tx, &claim("comment"), async |tx| record(tx, "comment").await).await;
            assert!(comment.unwrap().is_duplicate(), "{begin}");
            join(&mut tx, &claim("reply"), store_reply).await.unwrap();
            tx.commit().await.unwrap();
        }))
        .await;
        let stored = world.number(&format!("SELECT count(*) FROM effects WHERE id = '{expected}'")).await;
        assert_eq!((stored, world.effects().await), (1, 2), "{begin}");
    }
}

/// Converting to `swe7` turns both the vertical bar and `[` into `?`.
#[tokio::test]
async fn connection_collation_does_not_change_keys() {
    for collation in ["swe7_bin", "utf16_general_ci", "binary"] {
        let begin = format!("SET collation_connection = {collation}, sql_safe_updates = 1");
        let world = World::with(beginning_with(begin.leak())).await;
        for id in ["a|", "a[", "a?"] {
            assert!(world.deliver(id).await.unwrap().is_processed(), "{collation} {id}");
        }
        let mut tx = world.pool.begin().await.unwrap();
        assert!(join(&mut tx, &claim("a|"), async |tx| record(tx, "m").await).await.unwrap().is_duplicate());
        tx.commit().await.unwrap();
        for outcome in [Outcome::Processed(()), Outcome::Duplicate] {
            let batch = deliver_each(&world.pool, vec![(claim("b|"), ()), (claim("b["), ())], async |tx, _| {
                record(tx, "batch").await
            });
            assert_eq!(batch.await.unwrap().outcomes, [outcome; 2], "{collation}");
        }
        world.run("UPDATE processed_messages SET expires_at = '2001-01-01' WHERE `key` <> ''").await;
        assert_eq!(purge(&world.pool).await.unwrap(), 5, "{collation}");
    }
}

#[tokio::test]
async fn replay_preserves_unicode_on_a_latin1_connection() {
    let world = World::with(beginning_with("SET collation_connection = latin1_swedish_ci")).await;
    let answer = async || {
        let handler = async |tx: &mut MySqlTransaction<'_>| record(tx, "m").await.map(|()| "日本 \u{1f600}".to_owned());
        replay(&world.pool, &claim("m"), handler).await.unwrap().value()
    };
    assert_eq!(answer().await, answer().await);
}

#[tokio::test]
async fn another_default_database_does_not_hide_an_unfinished_join() {
    let (world, tenant) = (World::new().await, World::new().await);
    let switch_to = async |tx: &mut MySqlTransaction<'_>, world: &World| {
        let sql = format!("USE `{}`", world.pool.connect_options().get_database().unwrap());
        tx.execute(AssertSqlSafe(sql)).await.map(drop)
    };
    for inner in inner_claims() {
        let delivery = deliver_to(&world.pool, "outer", async |tx| {
            switch_to(tx, &tenant).await?;
            cancel_join(tx, &inner).await?;
            switch_to(tx, &world).await
        });
        assert_eq!(labels(&[delivery.await]), ["TransactionLost"]);
        assert_eq!((tenant.effects().await, tenant.claims().await), (0, 0));
    }
}

#[tokio::test]
async fn check_reads_its_snapshots_although_the_session_keeps_a_transaction_open() {
    for setting in ["SET autocommit = 0", "SET completion_type = 'CHAIN'"] {
        let world = World::with(beginning_with(setting)).await;
        testing::check(&world.pool, async |n| world.deliver(&n.to_string()).await).await.expect(setting);

        let leak = async |n: u64| {
            world.run("INSERT INTO effects VALUES ('beside')").await;
            world.deliver(&n.to_string()).await
        };
        let error = testing::check(&world.pool, leak).await.expect_err(setting).to_string();
        assert!(error.contains("changed the table effects"), "{setting}: {error}");
    }
}
