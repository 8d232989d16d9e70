//! What a handler commits, after a delivery that joined its transaction ran, was skipped, failed or was cancelled.

use std::assert_matches;
use std::future::pending;
use std::time::Duration;

use idempotent_runtime::{Claim, Outcome, deliver, join, join_each, purge};
use servers::{Proxy, log};
use sqlx::pool::PoolOptions;
use sqlx::{Connection as _, Pool};
use tokio::sync::Notify;

use crate::Db;
use crate::suite::harness::cancelled_join::{cancel_join, inner_claims};
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, WEEK, World, claim, deliver_to, drop_after, processed_copies, record};

fn messages(keys: &[&str]) -> Vec<(Claim, ())> {
    keys.iter().map(|key| (claim(key), ())).collect()
}

/// Returns a pool of one connection. A server is reached through a proxy on this runtime, so that every request has to wait.
async fn connect(world: &World) -> (Pool<Db>, Option<Proxy>) {
    let is_server = <Db as sqlx::Database>::NAME != "SQLite";
    let proxy = if is_server { Some(Proxy::start(world.database.url()).await) } else { None };
    let url = proxy.as_ref().map_or(world.database.url(), Proxy::url);
    (PoolOptions::new().max_connections(1).connect(url).await.unwrap(), proxy)
}

#[tokio::test]
async fn it_commits_after_inner_deliveries_that_failed_or_were_skipped() {
    let world = World::new().await;
    let delivery = deliver_to(&world.pool, "outer", async |tx| {
        for inner in inner_claims() {
            join(tx, &inner, async |_| Err::<(), _>(sqlx::Error::RowNotFound)).await.unwrap_err();
            for is_new in [true, false] {
                assert_eq!(join(tx, &inner, async |tx| record(tx, "inner").await).await?.is_processed(), is_new);
            }
        }
        for duplicates in [messages(&["inner", "outer"]), messages(&[])] {
            assert_eq!(join_each(tx, duplicates, async |tx, _| record(tx, "each").await).await?.output, None);
        }
        Ok(())
    });
    assert_eq!(delivery.await.unwrap(), Outcome::Processed(()));
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}

/// Delivers overlapping copies of a message, and asserts that one is processed.
async fn deliver_copies(deliver: impl AsyncFn() -> sqlx::Result<Outcome<()>>) {
    assert_eq!(processed_copies(deliver).await, 1);
}

async fn debit(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    record(tx, "debit").await
}

async fn withdraw(tx: &mut Tx<'_>, key: &str) -> sqlx::Result<Outcome<()>> {
    join(tx, &Claim::new("withdraw", key)?, debit).await
}

/// A client withdraws and then transfers with the same key. Returns the numbers of debits and credits.
async fn withdraw_and_transfer(debit_payer: impl AsyncFn(&mut Tx<'_>, &str) -> sqlx::Result<()>) -> (i64, i64) {
    let (world, key) = (World::new().await, "order-7");
    deliver_copies(async || {
        let mut tx = world.pool.begin().await?;
        let outcome = withdraw(&mut tx, key).await?;
        tx.commit().await?;
        Ok(outcome)
    })
    .await;
    deliver_copies(async || {
        let transfer = async |tx: &mut Tx<'_>| {
            debit_payer(tx, key).await?;
            record(tx, "credit").await
        };
        deliver(&world.pool, &Claim::new("transfer", key)?, transfer).await
    })
    .await;
    (
        world.number("SELECT count(*) FROM effects WHERE id = 'debit'").await,
        world.number("SELECT count(*) FROM effects WHERE id = 'credit'").await,
    )
}

#[tokio::test]
async fn it_commits_without_the_step_of_an_inner_handler_whose_key_was_used_but_with_that_of_a_plain_function() {
    assert_eq!(withdraw_and_transfer(async |tx, key| withdraw(tx, key).await.map(drop)).await, (1, 1));
    assert_eq!(withdraw_and_transfer(async |tx, _| debit(tx).await).await, (2, 1));
}

/// Delivers a new message whose handler calls an inner one to take an order's stock.
async fn ask_for_stock(world: &World, outer: &Claim, inner: &Claim) {
    let take_stock = async |tx: &mut Tx<'_>| join(tx, inner, async |tx| record(tx, "stock").await).await.map(drop);
    deliver_copies(async || deliver(&world.pool, outer, take_stock).await).await;
}

async fn purge_after_30_days(world: &World) {
    let later = match <Db as sqlx::Database>::NAME {
        "SQLite" => "datetime('now', '+30 days')",
        _ => "CURRENT_TIMESTAMP + INTERVAL '30' DAY",
    };
    world.run(&format!("UPDATE processed_messages SET expires_at = '2001-01-01' WHERE expires_at < {later}")).await;
    purge(&world.pool).await.unwrap();
}

#[tokio::test]
async fn an_inner_step_repeats_after_a_purge_only_if_it_states_a_short_retention_of_its_own() {
    let long = Duration::from_hours(36_500 * 24);
    let stock = Claim::new("stock", "order-1").unwrap();
    for (inner, times_taken) in [(stock.clone().retention(WEEK), 2), (stock, 1)] {
        let world = World::new().await;
        ask_for_stock(&world, &claim("placed").retention(long), &inner).await;
        purge_after_30_days(&world).await;
        ask_for_stock(&world, &claim("paid").retention(long), &inner).await;
        assert_eq!(world.effects().await, times_taken);
    }
}

#[tokio::test]
async fn an_inner_step_is_skipped_for_a_second_tenant_unless_the_tenant_is_its_own_sender() {
    for (has_sender, times_taken) in [(false, 1), (true, 2)] {
        let world = World::new().await;
        for tenant in ["acme", "globex"] {
            let stock = Claim::new("stock", "order-1").unwrap();
            let inner = if has_sender { stock.sender(tenant) } else { stock };
            for event in ["placed", "paid"] {
                ask_for_stock(&world, &claim(event).sender(tenant), &inner).await;
            }
        }
        assert_eq!(world.effects().await, times_taken);
    }
}

/// Cancels the delivery of an old and a new message after its first write.
async fn cancel_each(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    let has_written = Notify::new();
    let delivery = join_each(tx, messages(&["old", "new"]), async |tx, _| -> sqlx::Result<()> {
        record(tx, "half").await?;
        has_written.notify_one();
        pending().await
    });
    tokio::select! {
        result = delivery => panic!("the delivery ended: {result:?}"),
        () = has_written.notified() => Ok(()),
    }
}

#[tokio::test]
async fn it_commits_after_a_cancelled_each_only_if_it_has_rolled_that_back() {
    let world = World::new().await;
    world.deliver("old").await.unwrap();
    let kept = deliver_to(&world.pool, "outer", cancel_each).await;
    let rolled_back = deliver_to(&world.pool, "outer", async |tx| cancel_each(&mut tx.begin().await?).await).await;
    assert_eq!(labels(&[kept, rolled_back]), ["TransactionLost", "processed"]);
    assert_eq!((world.effects().await, world.claims().await), (1, 2));
}

/// The timeout may fire while the inner delivery is claiming, before its body has begun.
#[tokio::test]
async fn it_never_commits_an_inner_claim_without_its_work_wherever_that_delivery_is_cancelled() {
    let world = World::new().await;
    let (pool, _proxy) = connect(&world).await;
    world.deliver("old").await.unwrap();
    for keys in [&["new"][..], &["old", "new"]] {
        let inner = async |tx: &mut Tx<'_>| join_each(tx, messages(keys), async |tx, _| record(tx, "new").await).await;
        for polls in 1.. {
            // This prepares the statements too, which must not be cancelled.
            inner(&mut pool.begin().await.unwrap()).await.unwrap();
            let mut has_finished = false;
            let outer = deliver_to(&pool, "outer", async |tx| {
                has_finished = drop_after(polls, inner(tx)).await.is_some();
                Ok(())
            });
            let result = outer.await;
            let stored = (world.effects().await, world.claims().await - i64::from(result.is_ok()));
            assert_matches!(stored, (1, 1) | (2, 2), "{keys:?}, {polls} polls: {stored:?} after {result:?}");

            world.run("DELETE FROM effects WHERE id <> 'old'").await;
            world.run("DELETE FROM processed_messages WHERE processed_messages.key <> 'old'").await;
            if has_finished {
                break;
            }
        }
    }
}

#[tokio::test]
async fn it_commits_after_rolling_an_inner_delivery_back_wherever_that_was_cancelled() {
    let world = World::new().await;
    let (pool, _proxy) = connect(&world).await;
    let inner = async |tx: &mut Tx<'_>| join(tx, &claim("inner"), async |tx| record(tx, "inner").await).await;
    // Prepare the statements first: sqlx cannot reuse a connection that was cancelled while preparing one.
    inner(&mut pool.begin().await.unwrap()).await.unwrap();
    for polls in 1.. {
        let (key, mut has_finished) = (polls.to_string(), false);
        let outer = deliver_to(&pool, &key, async |tx| {
            let mut nested = tx.begin().await?;
            has_finished = drop_after(polls, inner(&mut nested)).await.is_some();
            nested.rollback().await
        });
        assert_eq!(labels(&[outer.await]), ["processed"], "{polls} polls");
        if has_finished {
            break;
        }
    }
    assert_eq!(world.effects().await, 0);
}

#[tokio::test]
async fn a_join_that_is_cancelled_in_another_databases_transaction_concerns_only_that_one() {
    let (world, other) = (World::new().await, World::new().await);
    log::start();
    let delivery = deliver_to(&world.pool, "outer", async |tx| {
        cancel_join(&mut other.pool.begin().await?, &claim("inner")).await?;
        record(tx, "outer").await
    });
    assert_eq!(delivery.await.unwrap(), Outcome::Processed(()));
    assert!(log::has_line(&["ERROR idempotent", "do not commit"]), "{}", log::text());
}
