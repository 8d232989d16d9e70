//! What a batch changes about its transaction does not change its results.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use idempotent_runtime::Claim;
use servers::FrozenClock;
use sqlx::{Connection as _, Executor as _};

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, drop_after, record, slow_attempts};

fn claims(count: usize) -> impl Iterator<Item = sqlx::Result<Claim>> {
    (0..count).map(|id| Claim::new("tests", id))
}

async fn record_nested(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    let mut nested = tx.begin().await?;
    record(&mut nested, "item").await?;
    nested.commit().await
}

#[tokio::test]
async fn nested_transactions_after_an_aborting_message_never_commit_by_themselves() {
    let world = World::new().await;
    let results = deliver_batch(&world.pool, claims(2), async |tx, index| -> sqlx::Result<()> {
        for _ in 0..5 {
            let _ = if index == 0 { tx.execute("SELECT 1 / 0").await.map(drop) } else { record_nested(tx).await };
        }
        Ok(())
    });
    assert_eq!(labels(&results.await.unwrap()), ["TransactionLost", "processed"]);
    assert_eq!(world.effects().await, 5);
}

/// The error of the abandoned statement makes one more `begin()` fail.
#[tokio::test]
async fn an_abandoned_statement_after_an_aborting_message_does_not_end_the_transaction() {
    let world = World::new().await;
    let results = deliver_batch(&world.pool, claims(2), async |tx, index| -> sqlx::Result<()> {
        if index == 0 {
            tx.execute("SELECT 1 / 0").await.unwrap_err();
            return Ok(());
        }
        while drop_after(1, tx.execute("SELECT 1")).await.is_some() {}
        for _ in 0..5 {
            let _ = record_nested(tx).await;
        }
        Ok(())
    });
    assert_eq!(labels(&results.await.unwrap()), ["TransactionLost", "processed"]);
    assert_eq!(world.effects().await, 5);
}

/// The later messages write in the new transaction, which is rolled back, so nothing keeps them from running again.
#[tokio::test]
async fn a_body_that_restarts_the_transaction_fails_only_its_message() {
    let world = World::new().await;
    let batch = deliver_batch(&world.pool, claims(3), async |tx, index| {
        if index == 1 {
            tx.execute("ROLLBACK; BEGIN").await?;
        }
        record(tx, "m").await
    });
    assert_eq!(labels(&batch.await.unwrap()), ["processed", "TransactionLost", "processed"]);
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}

#[tokio::test]
async fn a_rollback_to_the_savepoint_of_an_earlier_body_undoes_no_other_message() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    let batch = deliver_batch(&world.pool, claims(3), async |tx, index| {
        tx.execute(["SAVEPOINT own", "SELECT 1", "ROLLBACK TO own; RELEASE own"][index]).await?;
        record(tx, "m").await
    });
    assert_eq!(labels(&batch.await.unwrap()), ["processed", "processed", "failed"]);
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}

/// sqlx releases the savepoint and then rolls back to it, which finds any older savepoint with the same name.
async fn cancel_nested_commit(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    // Repeat until one is cancelled before its reply arrives.
    while drop_after(1, tx.begin().await?.commit()).await.is_some() {}
    Ok(())
}

#[tokio::test]
async fn a_cancelled_nested_commit_undoes_no_other_message() {
    let world = World::new().await;
    // Each message writes, and may then roll back a nested transaction (r) or cancel its commit (c).
    for script in ["r.c.", "r.c", "..c.", "c..", "rr.c.c", ".c.r"] {
        // The second call has what the library learned from the first.
        for call in 0..2 {
            world.run("DELETE FROM effects").await;
            let claims = (0..script.len()).map(|index| Claim::new(script, (call, index)));
            let results = deliver_batch(&world.pool, claims, async |tx, index| {
                record(tx, &index.to_string()).await?;
                match script.as_bytes()[index] {
                    b'r' => tx.begin().await?.rollback().await,
                    b'c' => cancel_nested_commit(tx).await,
                    _ => Ok(()),
                }
            });
            let results = results.await.unwrap();
            for (index, step) in script.chars().enumerate() {
                let effects = world.number(&format!("SELECT count(*) FROM effects WHERE id = '{index}'")).await;
                let expected = if step == 'c' { (false, 0) } else { (true, 1) };
                assert_eq!((results[index].is_ok(), effects), expected, "{index} of {script}: {results:?}");
            }
        }
    }
    world.assert_pool_is_healthy("after the cancellations").await;
}

/// After many messages that left no savepoint, the library looks for one less often.
#[tokio::test]
async fn a_cancelled_nested_commit_undoes_no_other_message_after_a_long_time_without_one() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    let earlier = (0..40).map(|index| Claim::new("tests", ("earlier", index)));
    deliver_batch(&world.pool, earlier, async |_, _| sqlx::Result::<()>::Ok(())).await.unwrap();

    let batch = deliver_batch(&world.pool, claims(3), async |tx, index| {
        record(tx, "m").await?;
        match index {
            0 => tx.begin().await?.rollback().await,
            1 => Ok(()),
            _ => cancel_nested_commit(tx).await,
        }
    });
    assert_eq!(labels(&batch.await.unwrap()), ["processed", "processed", "TransactionLost"]);
    assert_eq!((world.effects().await, world.claims().await), (2, 42));
}

#[tokio::test]
async fn a_body_that_returns_the_timeout_of_its_nested_begin_runs_again_alone() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    let runs = AtomicUsize::new(0);
    let batch = deliver_batch(&world.pool, claims(2), async |tx, index| {
        if index == 1 && runs.fetch_add(1, Ordering::Relaxed) == 0 {
            while drop_after(1, tx.begin()).await.is_some() {}
            return Err(sqlx::Error::RowNotFound);
        }
        record(tx, "m").await
    });
    assert_eq!(labels(&batch.await.unwrap()), ["processed"; 2]);
}

#[tokio::test]
async fn a_failure_that_outlasts_every_restriction_gets_its_result() {
    let world = World::new().await;
    let runs = AtomicUsize::new(0);
    let results = deliver_batch(&world.pool, claims(2), async |tx, index| {
        if index == 0 && runs.fetch_add(1, Ordering::Relaxed) < 10 {
            tokio::time::pause();
            tokio::time::advance(Duration::from_secs(31)).await;
            tokio::time::resume();
            tx.execute("SELECT 1 / 0").await?;
        }
        record(tx, "m").await
    });
    assert_eq!(labels(&results.await.unwrap()), ["failed", "processed"]);
}

#[tokio::test]
async fn a_claim_that_a_trigger_rejects_fails_only_its_message() {
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);

    // A conflict is retried for a while first.
    for error in ["'suspended'", "serialization_failure"] {
        let world = World::new().await;
        let trigger = format!(
            "CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE {error}; END $$;
            CREATE TRIGGER reject AFTER INSERT ON processed_messages FOR EACH ROW WHEN (NEW.key = '1') EXECUTE FUNCTION reject()"
        );
        world.run(&trigger).await;
        let pool = slow_attempts(&ATTEMPTS).connect_lazy(world.database.url()).unwrap();
        let results = deliver_batch(&pool, claims(3), async |tx, _| record(tx, "m").await).await.unwrap();
        assert_eq!(labels(&results), ["processed", "failed", "processed"], "{error}");
    }
}
