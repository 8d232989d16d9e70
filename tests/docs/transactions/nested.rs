//! What the transactions page and `docs/architecture.md` say about a cancelled nested `begin()` or `commit()`.

use std::assert_matches;

use futures_util::FutureExt as _;
use idempotent_runtime::{Claim, Error, Outcome, deliver, join, migrate};
use servers::{Database, Server};
use sqlx::{Acquire as _, Executor, MySqlPool, PgPool, Pool, SqlitePool, Transaction};

const ORDER: &str = "INSERT INTO effects VALUES ('order')";
const INVOICE: &str = "INSERT INTO effects VALUES ('invoice')";

async fn prepare<DB: idempotent_runtime::Database>(pool: &Pool<DB>)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    migrate(pool).await.unwrap();
    pool.execute("CREATE TABLE effects (name text)").await.unwrap();
}

async fn cancel_begin<DB: sqlx::Database>(tx: &mut Transaction<'_, DB>) -> sqlx::Result<()>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    tx.execute(ORDER).await?;
    // Repeat until one is cancelled before its reply arrives.
    while tx.begin().now_or_never().is_some() {}
    tx.execute(INVOICE).await.map(drop)
}

/// Returns whether the message was processed, and the numbers of orders and invoices: first on the pool, then with `join`.
async fn after_a_cancelled_begin<DB: idempotent_runtime::Database>(pool: &Pool<DB>) -> [(bool, usize, usize); 2]
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let summarize = async |result: sqlx::Result<Outcome<()>>| {
        if let Err(error) = &result {
            assert_matches!(Error::find(error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
        }
        let orders = pool.fetch_all("SELECT name FROM effects WHERE name = 'order'").await.unwrap();
        let invoices = pool.fetch_all("SELECT name FROM effects WHERE name = 'invoice'").await.unwrap();
        pool.execute("DELETE FROM effects").await.unwrap();
        (result.is_ok(), orders.len(), invoices.len())
    };
    prepare(pool).await;
    let alone = deliver(pool, &Claim::new("nested", 1).unwrap(), async |tx| cancel_begin(tx).await).await;
    let alone = summarize(alone).await;

    let mut tx = pool.begin().await.unwrap();
    let joined = join(&mut tx, &Claim::new("nested", 2).unwrap(), async |tx| cancel_begin(tx).await).await;
    drop(tx);
    [alone, summarize(joined).await]
}

#[tokio::test]
async fn a_cancelled_begin_on_postgres() {
    let server = Server::own_postgres().await;
    let database = server.database().await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    assert_eq!(after_a_cancelled_begin(&pool).await, [(false, 0, 1), (false, 0, 1)]);
}

#[tokio::test]
async fn a_cancelled_begin_on_mariadb() {
    let server = Server::own_mariadb().await;
    let database = server.database().await;
    let pool = MySqlPool::connect(database.url()).await.unwrap();
    assert_eq!(after_a_cancelled_begin(&pool).await, [(false, 0, 0), (false, 0, 0)]);
}

#[tokio::test]
async fn a_cancelled_begin_on_sqlite() {
    let database = Database::sqlite().await;
    let pool = SqlitePool::connect(database.url()).await.unwrap();
    assert_eq!(after_a_cancelled_begin(&pool).await, [(true, 1, 1), (false, 0, 1)]);
}

#[tokio::test]
async fn a_cancelled_commit_is_silent_only_after_an_earlier_rollback() {
    let server = Server::own_postgres().await;
    let database = server.database().await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    prepare(&pool).await;

    for rolls_back_first in [false, true] {
        let claim = Claim::new("nested", u8::from(rolls_back_first)).unwrap();
        let delivery = deliver(&pool, &claim, async |tx| {
            if rolls_back_first {
                tx.begin().await?.rollback().await?;
            }
            tx.execute(INVOICE).await?;
            while tx.begin().await?.commit().now_or_never().is_some() {}
            Ok::<_, sqlx::Error>(())
        });
        match delivery.await {
            Ok(outcome) => assert!(rolls_back_first && outcome.is_processed()),
            Err(error) => {
                assert!(!rolls_back_first, "{error}");
                assert_matches!(Error::find(&error), Some(Error::TransactionLost { .. }), "{error}");
            }
        }
        assert!(pool.fetch_all("SELECT name FROM effects").await.unwrap().is_empty());
    }
}
