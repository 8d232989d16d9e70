//! Lock conflicts that only batching causes never reach the caller.

use std::time::Duration;

use futures_util::future::join_all;
use idempotent_runtime::{Outcome, idempotent};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Pool, Transaction};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::Db;
use crate::suite::harness::batches::{deliver_batch, each_result};
use crate::suite::harness::results::labels;
use crate::suite::harness::tables::DATABASE;
use crate::suite::harness::{Tx, World, beginning_with, claim, random, settings};

const ACCOUNTS: usize = 10;

#[derive(Clone)]
struct Transfer {
    id: usize,
    payer: usize,
    payee: usize,
}

/// Locks its rows in order, so single deliveries never deadlock.
#[idempotent(key = "{transfer.id}", wait = "60s", batch(name = "move_cents", over = "transfer"))]
async fn move_cent(tx: &mut Transaction<'_, Db>, transfer: &Transfer) -> sqlx::Result<()> {
    let mut changes = [(transfer.payer, -1), (transfer.payee, 1)];
    changes.sort_unstable();
    for (account, cents) in changes {
        add(tx, account, cents).await?;
    }
    Ok(())
}

async fn add(tx: &mut Tx<'_>, account: usize, cents: i64) -> sqlx::Result<()> {
    tx.execute(AssertSqlSafe(format!("UPDATE accounts SET cents = cents + {cents} WHERE id = {account}"))).await?;
    Ok(())
}

async fn bank() -> World {
    with_accounts(World::new().await).await
}

async fn with_accounts(world: World) -> World {
    let accounts: Vec<_> = (0..ACCOUNTS).map(|id| format!("({id}, 0)")).collect();
    world.run("CREATE TABLE accounts (id int PRIMARY KEY, cents bigint)").await;
    world.run(&format!("INSERT INTO accounts VALUES {}", accounts.join(", "))).await;
    world
}

fn random_transfers(count: usize) -> Vec<Transfer> {
    let mut random = random();
    (0..count).map(|id| Transfer { id, payer: random.usize(..ACCOUNTS), payee: random.usize(..ACCOUNTS) }).collect()
}

/// Gives each queue a worker, and asserts that no delivery fails and that each of `transfers` takes effect once.
async fn assert_workers_finish(transfers: &[Transfer], queues: Vec<&[Transfer]>) {
    // A batch relies on PostgreSQL's default `deadlock_timeout`, which the test servers shorten to a batch's own lock wait.
    let limits = match DATABASE {
        "PostgreSQL" => "SET lock_timeout = '1min'; SET deadlock_timeout = '1s'",
        _ => crate::SET_LIMIT,
    };
    // Behind PgBouncer, a server connection that opened before the limits were first set would not have them.
    let world = with_accounts(World::with(beginning_with(limits)).await).await;
    let workers = queues.into_iter().map(async |queue| {
        // A pool of its own, as in another process.
        let options = beginning_with(limits).max_connections(1);
        let pool: Pool<Db> = options.connect(world.database.url()).await.unwrap();
        let before = settings(&pool).await;
        let mut processed = 0;
        for batch in queue.chunks(12) {
            let results = each_result(Box::pin(move_cents(&pool, batch)).await).unwrap();
            processed += results.into_iter().map(Result::unwrap).filter(Outcome::is_processed).count();
        }
        assert_eq!(settings(&pool).await, before);
        processed
    });
    assert_eq!(join_all(workers).await.iter().sum::<usize>(), transfers.len());

    let mut balances = [0; ACCOUNTS];
    for transfer in transfers {
        balances[transfer.payer] -= 1;
        balances[transfer.payee] += 1;
    }
    for (account, cents) in balances.into_iter().enumerate() {
        assert_eq!(world.number(&format!("SELECT cents FROM accounts WHERE id = {account}")).await, cents);
    }
}

#[tokio::test]
async fn unsorted_transfers_finish_without_errors() {
    let transfers = random_transfers(216);
    assert_workers_finish(&transfers, transfers.chunks(36).collect()).await;
}

#[tokio::test]
async fn overlapping_batches_finish_without_errors() {
    let transfers = random_transfers(36);
    let reversed: Vec<_> = transfers.iter().rev().cloned().collect();
    assert_workers_finish(&transfers, vec![&transfers, &reversed, &transfers[6..], &reversed[6..]]).await;
}

#[derive(Clone, Copy, PartialEq)]
enum OnError {
    Return,
    Continue,
}

/// Credits three accounts while another transaction holds the second, for longer than any short lock timeout.
async fn assert_waits_for_a_held_row(on_error: OnError) {
    let world = bank().await;
    let mut holder = world.pool.begin().await.unwrap();
    add(&mut holder, 1, 0).await.unwrap();
    let started = Notify::new();
    let batch = deliver_batch(&world.pool, ["a", "b", "c"].map(|key| Ok(claim(key))), async |tx, account| {
        started.notify_one();
        let mut nested = tx.begin().await?;
        match add(&mut nested, account, 1).await {
            Ok(()) => nested.commit().await,
            Err(_) if on_error == OnError::Continue => nested.rollback().await,
            Err(error) => Err(error),
        }
    });
    let release = async {
        started.notified().await;
        sleep(Duration::from_millis(2500)).await;
        holder.commit().await
    };
    let (results, ()) = tokio::try_join!(Box::pin(batch), release).unwrap();
    assert_eq!(labels(&results), ["processed"; 3]);
    assert_eq!(world.number("SELECT count(*) FROM accounts WHERE cents = 1").await, 3);
    world.assert_pool_is_healthy("after a lock wait").await;
}

#[tokio::test]
async fn message_waits_for_a_held_row() {
    assert_waits_for_a_held_row(OnError::Return).await;
}

/// Singly, this handler never sees an error, and always writes.
#[tokio::test]
async fn handler_that_catches_errors_waits_for_a_held_row() {
    assert_waits_for_a_held_row(OnError::Continue).await;
}

#[tokio::test]
async fn stalled_batch_does_not_block_an_independent_one() {
    let world = bank().await;
    let mut holder = world.pool.begin().await.unwrap();
    add(&mut holder, 0, 0).await.unwrap();
    let stalled = [0, 1].map(|id| Transfer { id, payer: 0, payee: 1 });
    let independent = async {
        // The batches are spread out, so that they meet each way in which the stalled one waits.
        for round in 1..=10 {
            let transfers = [0, 1].map(|id| Transfer { id: 2 * round + id, payer: 2, payee: 3 });
            assert_eq!(labels(&each_result(Box::pin(move_cents(&world.pool, &transfers)).await)?), ["processed"; 2]);
            sleep(Duration::from_millis(100)).await;
        }
        holder.commit().await
    };
    let stalled = async { each_result(Box::pin(move_cents(&world.pool, &stalled)).await) };
    let both = async { tokio::try_join!(stalled, independent) };
    let (results, ()) = timeout(Duration::from_secs(40), both).await.expect("a batch was blocked").unwrap();
    assert_eq!(labels(&results), ["processed"; 2]);
}
