//! `Processed` means that the claim's transaction was still open when the handler returned, and then committed.

use std::assert_matches;
use std::time::Duration;

use idempotent_runtime::{Disposition, Error, replay};
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _};

use crate::Db;
use crate::suite::harness::results::labels;
use crate::suite::harness::{After, World, claim, deliver_to, drop_after, record};

#[tokio::test]
async fn handler_that_ends_its_transaction_is_never_processed() {
    let ends = [
        ("COMMIT", After::Committed),
        ("COMMIT; BEGIN", After::Committed),
        ("ROLLBACK", After::Lost),
        ("ROLLBACK; BEGIN", After::Lost),
    ];
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    for (statement, after) in ends.iter().chain(crate::STATEMENTS) {
        for succeeds in [true, false] {
            world.run("DROP TABLE IF EXISTS made").await;
            let key = format!("{statement} {succeeds}");
            let result = deliver_to(&world.pool, &key, async |tx| {
                record(tx, &key).await?;
                let _ = tx.execute(*statement).await;
                if succeeds { Ok(()) } else { Err(sqlx::Error::RowNotFound) }
            });
            let result = result.await;
            let actual = match result.as_ref().map_err(|error| (Error::find(error), Disposition::of(error))) {
                Ok(outcome) => outcome.as_str(),
                Err((Some(Error::TransactionLost { claim_kept: true, .. }), Disposition::DeadLetter)) => "claim kept",
                Err((Some(Error::TransactionLost { claim_kept: false, .. }), Disposition::Retry)) => "lost",
                Err((Some(Error::TransactionLost { claim_kept: false, .. }), Disposition::DeadLetter)) => "outlived",
                Err(_) => "the handler's own error",
            };
            let expected = match after {
                After::Committed => "claim kept",
                _ if !succeeds => "the handler's own error",
                // On MySQL, autocommit is off.
                After::Lost if statement.contains("ROLLBACK") && <Db as sqlx::Database>::NAME != "MySQL" => "outlived",
                After::Lost => "lost",
                After::Open => "processed",
            };
            assert_eq!(actual, expected, "{key}: {result:?}");
            let kept = *after == After::Committed || *after == After::Open && succeeds;
            assert_eq!(world.deliver(&key).await.unwrap().is_duplicate(), kept, "{key}");
            world.assert_pool_is_healthy(&key).await;
        }
    }
    assert_eq!(world.effects().await, world.claims().await);
}

#[tokio::test]
async fn claim_kept_ignores_the_claim_of_another_delivery() {
    let world = World::new().await;
    let result = deliver_to(&world.pool, "m", async |tx| {
        tx.execute("ROLLBACK").await?;
        world.deliver("m").await.map(drop)
    });
    let error = result.await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
    assert_eq!(world.effects().await, 1);
}

#[tokio::test]
async fn handler_can_reuse_the_sentinel_savepoint_name() {
    let world = World::new().await;
    for end in ["RELEASE SAVEPOINT idempotent_claim", "ROLLBACK TO SAVEPOINT idempotent_claim", "SELECT 1"] {
        let result = deliver_to(&world.pool, end, async |tx| {
            record(tx, end).await?;
            tx.execute("SAVEPOINT idempotent_claim").await?;
            tx.execute(end).await.map(drop)
        });
        // On MySQL, a savepoint replaces an earlier one with its name.
        let is_lost = <Db as sqlx::Database>::NAME == "MySQL" && end.starts_with("RELEASE");
        assert_eq!(labels(&[result.await]), [if is_lost { "TransactionLost" } else { "processed" }], "{end}");
        assert_eq!(world.deliver(end).await.unwrap().is_processed(), is_lost, "{end}");
    }
    assert_eq!((world.effects().await, world.claims().await), (3, 3));
}

#[tokio::test]
async fn nested_transactions_can_be_committed_dropped_or_leaked() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    for end in ["committed", "dropped", "forgotten"] {
        let result = deliver_to(&world.pool, end, async |tx| {
            record(tx, "outer").await?;
            let mut nested = tx.begin().await?;
            record(&mut nested, end).await?;
            match end {
                "committed" => nested.commit().await?,
                "dropped" => drop(nested),
                _ => std::mem::forget(nested),
            }
            Ok(())
        });
        assert!(result.await.unwrap().is_processed(), "{end}");
        world.assert_pool_is_healthy(end).await;
    }
    assert_eq!(world.number("SELECT count(*) FROM effects WHERE id = 'outer'").await, 3);
    assert_eq!(world.number("SELECT count(*) FROM effects WHERE id = 'dropped'").await, 0);
}

#[tokio::test]
async fn ignoring_a_failed_nested_begin_is_reported_as_a_lost_transaction() {
    let world = World::new().await;
    let claim = claim("m");
    let result = replay(&world.pool, &claim, async |tx| -> sqlx::Result<()> {
        let _ = tx.execute("SELECT * FROM missing").await;
        let _ = tx.begin().await;
        Ok(())
    });
    let survives = crate::STATEMENTS.contains(&("SELECT * FROM missing", After::Open));
    assert_eq!(labels(&[result.await]), [if survives { "processed" } else { "TransactionLost" }]);
}

/// This is what a timeout around a query does.
#[tokio::test]
async fn handler_can_cancel_a_statement() {
    let world = World::with(PoolOptions::new().max_connections(1).acquire_timeout(Duration::from_secs(5))).await;
    for statement in ["SELECT id FROM effects", "SELECT id FROM missing"] {
        for polls in 1..10 {
            // The comment makes it a new statement, which is prepared first.
            let key = format!("{statement} /* {polls} */");
            let result = deliver_to(&world.pool, &key, async |tx| {
                record(tx, &key).await?;
                let _ = drop_after(polls, sqlx::query(AssertSqlSafe(&*key)).execute(&mut **tx)).await;
                Ok(())
            });
            let processed = result.await.is_ok();
            world.assert_pool_is_healthy(&key).await;
            // An unknown commit may have succeeded.
            assert!(world.deliver(&key).await.unwrap().is_duplicate() || !processed, "{key}");
        }
    }
    assert_eq!((world.effects().await, world.claims().await), (18, 18));
}

/// The handler's own error would ask for a retry, and not say that the redelivery may be skipped.
#[tokio::test]
async fn an_early_end_is_commit_unknown_if_the_claim_cannot_be_read() {
    let world = World::new().await;
    let delivery = deliver_to(&world.pool, "m", async |tx| {
        tx.execute("COMMIT").await?;
        world.run("DROP TABLE processed_messages").await;
        Err(sqlx::Error::RowNotFound)
    });
    assert_eq!(labels(&[delivery.await]), ["CommitUnknown"]);
}
