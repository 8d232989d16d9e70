//! In a batch, a handler reads no older data than it does singly, and has no less isolation.

use std::time::Duration;

use futures_util::FutureExt as _;
use idempotent_runtime::Isolation::{self, ReadCommitted, RepeatableRead, Serializable};
use idempotent_runtime::{Claim, Disposition, deliver};
use sqlx::{AssertSqlSafe, Executor as _, Pool};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::Db;
use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::{Tx, World, beginning_with, claim};

const IS_INNODB: bool = matches!(<Db as sqlx::Database>::NAME.as_bytes(), b"MySQL");
/// How long a handler gives a concurrent writer, which its own locks may be blocking. Either order is valid.
const HEAD_START: Duration = Duration::from_millis(200);

const LOCK_BY_SELECT: &str = "SELECT id FROM accounts WHERE id = {account} FOR UPDATE";
const LOCK_BY_UPDATE: &str = "UPDATE accounts SET version = version + 1 WHERE id = {account}";

/// Creates or restores three accounts with 100 cents each.
///
/// `DELETE` would leave the ledger's rows in InnoDB until its purge. Inserting such a key again takes a shared lock and
/// then an exclusive one, and can deadlock with any reader that comes between the two.
async fn reset_ledger(world: &World) {
    let sql = "
        CREATE TABLE IF NOT EXISTS accounts (id int PRIMARY KEY, version int);
        CREATE TABLE IF NOT EXISTS ledger (account int, entry varchar(40), cents int, PRIMARY KEY (account, entry));
        DELETE FROM accounts;
        TRUNCATE ledger;
        INSERT INTO accounts VALUES (1, 0), (2, 0), (3, 0);
        INSERT INTO ledger VALUES (1, 'deposit', 100), (2, 'deposit', 100), (3, 'deposit', 100)";
    world.run(sql).await;
}

fn new_claim(level: Option<Isolation>) -> Claim {
    let claim = claim(&fastrand::u64(..).to_string());
    if let Some(level) = level { claim.isolation(level) } else { claim }
}

/// Locks the account, sums its ledger, and debits 100 cents if they are covered.
async fn withdraw(tx: &mut Tx<'_>, lock: &str, account: usize) -> sqlx::Result<()> {
    tx.execute(AssertSqlSafe(lock.replace("{account}", &account.to_string()))).await?;
    let entries = AssertSqlSafe(format!("SELECT cents FROM ledger WHERE account = {account}"));
    let entries: Vec<i32> = sqlx::query_scalar(entries).fetch_all(&mut **tx).await?;
    if entries.iter().sum::<i32>() >= 100 {
        let debit = format!("INSERT INTO ledger VALUES ({account}, 'withdrawal {}', -100)", fastrand::u64(..));
        tx.execute(AssertSqlSafe(debit)).await?;
    }
    Ok(())
}

/// Redelivers after a serialization failure or a deadlock.
async fn withdraw_singly(pool: &Pool<Db>, claim: &Claim, lock: &str, account: usize) {
    let delivery = async || Box::pin(deliver(pool, claim, async |tx| withdraw(tx, lock, account).await)).await;
    while let Err(error) = delivery().await {
        assert_is_conflict(&error);
    }
}

fn assert_is_conflict(error: &sqlx::Error) {
    const RECORD_CHANGED: u16 = 1020;
    let database_error = error.as_database_error().expect("a database error");
    let mysql_error = database_error.try_downcast_ref::<sqlx::mysql::MySqlDatabaseError>();
    let is_conflict = database_error.code().is_some_and(|code| code.starts_with("40"))
        || mysql_error.is_some_and(|error| error.number() == RECORD_CHANGED);
    assert!(is_conflict && Disposition::of(error) == Disposition::Retry, "{error}");
}

/// Withdraws from accounts 1 and 2 in a batch. Another worker empties account 2 just before its message runs.
async fn assert_no_overdraft(world: &World, level: Option<Isolation>, lock: &str) {
    // The library's own lookup of a duplicate must not start the snapshot either.
    for first_is_duplicate in [false, true] {
        reset_ledger(world).await;
        let claims = [new_claim(level).fingerprint(1), new_claim(level).fingerprint(2)];
        if first_is_duplicate {
            withdraw_singly(&world.pool, &claims[0], lock, 1).await;
        }
        let start = Notify::new();
        let other_worker = async {
            start.notified().await;
            withdraw_singly(&world.pool, &new_claim(level), lock, 2).await;
        };
        let other_worker = other_worker.shared();
        let batch = deliver_batch(&world.pool, claims.clone().map(Ok), async |tx, index| {
            if index == 1 {
                start.notify_one();
                let _ = timeout(HEAD_START, other_worker.clone()).await;
            }
            withdraw(tx, lock, index + 1).await
        });
        let batch = Box::pin(batch).inspect(|_| start.notify_one());
        let (results, ()) = tokio::join!(batch, other_worker.clone());
        for (index, result) in results.unwrap().iter().enumerate() {
            if let Err(error) = result {
                assert_is_conflict(error);
                withdraw_singly(&world.pool, &claims[index], lock, index + 1).await;
            }
        }
        for account in [1, 2] {
            let debits = format!("SELECT count(*) FROM ledger WHERE account = {account} AND cents < 0");
            assert_eq!(
                world.number(&debits).await,
                1,
                "account {account}, {level:?}, {lock}, duplicate: {first_is_duplicate}"
            );
        }
    }
}

#[tokio::test]
async fn message_does_not_read_the_snapshot_of_an_earlier_one() {
    let world = World::new().await;
    for lock in [LOCK_BY_SELECT, LOCK_BY_UPDATE] {
        assert_no_overdraft(&world, None, lock).await;
    }
}

#[tokio::test]
async fn snapshot_is_not_shared_with_the_isolation_option() {
    let world = World::new().await;
    for level in [ReadCommitted, RepeatableRead, Serializable] {
        assert_no_overdraft(&world, Some(level), LOCK_BY_UPDATE).await;
        // PostgreSQL takes its snapshot before the lock, so there this handler would be wrong singly too.
        if IS_INNODB || level != RepeatableRead {
            assert_no_overdraft(&world, Some(level), LOCK_BY_SELECT).await;
        }
    }
}

#[tokio::test]
async fn snapshot_is_not_shared_with_the_isolation_of_the_session() {
    for setting in crate::ISOLATION {
        assert_no_overdraft(&World::with(beginning_with(setting)).await, None, LOCK_BY_UPDATE).await;
    }
}

#[tokio::test]
async fn reads_stay_repeatable_and_gaps_stay_locked() {
    let world = World::new().await;
    let mut levels = vec![Some(RepeatableRead), Some(Serializable)];
    if IS_INNODB {
        levels.push(None);
    }
    for level in levels {
        for read in ["SELECT * FROM ledger WHERE account = 2", "SELECT * FROM ledger WHERE account = 2 FOR UPDATE"] {
            reset_ledger(&world).await;
            let insert = world.run("INSERT INTO ledger VALUES (2, 'phantom', 1)").shared();
            let claims = [Ok(new_claim(level)), Ok(new_claim(level))];
            let batch = deliver_batch(&world.pool, claims, async |tx, index| {
                let before = tx.fetch_all(read).await?.len();
                if index == 1 {
                    let _ = timeout(HEAD_START, insert.clone()).await;
                }
                sqlx::Result::<_>::Ok(tx.fetch_all(read).await?.len() - before)
            });
            for result in Box::pin(batch).await.unwrap() {
                assert_eq!(result.unwrap().value(), Some(0), "phantom rows: {level:?}, {read}");
            }
            insert.await;
        }
    }
}

#[tokio::test]
async fn plain_read_succeeds_while_another_transaction_holds_the_row() {
    let world = World::new().await;
    reset_ledger(&world).await;
    let mut holder = world.pool.begin().await.unwrap();
    holder.execute("UPDATE ledger SET cents = 0 WHERE account = 1").await.unwrap();
    let batch = deliver_batch(&world.pool, [Ok(claim("a")), Ok(claim("b"))], async |tx, _| {
        sqlx::query_scalar::<_, i32>("SELECT cents FROM ledger WHERE account = 1").fetch_one(&mut **tx).await
    });
    // InnoDB would give up by itself after 50 seconds.
    let results = timeout(Duration::from_secs(40), Box::pin(batch)).await.expect("the read waited for the lock");
    for result in results.unwrap() {
        assert_eq!(result.unwrap().value(), Some(100));
    }
}
