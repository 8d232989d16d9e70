//! The transient errors that only a database server has.

use servers::{Cut, Proxy};
use sqlx::{AssertSqlSafe, Connection as _, Database, Executor as _, Pool};

use crate::Db;
use crate::suite::harness::wrappers::{assert_classified, failure_of};
use crate::suite::harness::{World, deliver_to, record};

#[tokio::test]
async fn a_deadlock_is_transient() {
    let world = World::new().await;
    world.run("CREATE TABLE accounts (id integer PRIMARY KEY, cents int)").await;
    world.run("INSERT INTO accounts VALUES (1, 0), (2, 0)").await;
    let both_locked = tokio::sync::Barrier::new(2);
    let transfer = async |from: i32, to: i32| {
        let update = |id| AssertSqlSafe(format!("UPDATE accounts SET cents = cents + 1 WHERE id = {id}"));
        let mut tx = world.pool.begin().await.unwrap();
        tx.execute(update(from)).await.unwrap();
        both_locked.wait().await;
        let result = tx.execute(update(to)).await;
        tx.rollback().await.unwrap();
        result
    };
    assert_classified(true, 503, async || {
        let (first, second) = tokio::join!(transfer(1, 2), transfer(2, 1));
        first.and(second).unwrap_err()
    })
    .await;
}

#[tokio::test]
async fn a_lost_connection_is_transient() {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = Pool::<Db>::connect(proxy.url()).await.unwrap();
    for cut in [Cut::Before("INSERT INTO effects"), Cut::Before("COMMIT")] {
        assert_classified(true, 503, async || {
            let delivery = deliver_to(&pool, "m", async |tx| {
                proxy.cut(cut);
                record(tx, "m").await
            });
            delivery.await.unwrap_err()
        })
        .await;
    }
}

#[tokio::test]
async fn a_session_that_the_server_ends_is_transient() {
    let world = World::new().await;
    assert_classified(true, 503, async || {
        let delivery = deliver_to(&world.pool, "m", async |tx| {
            let session = sqlx::query_scalar(crate::SESSION).fetch_one(&mut **tx).await?;
            // From another session, because on Galera `KILL` commits the transaction that runs it.
            world.run(&crate::kill(session)).await;
            record(tx, "m").await
        });
        delivery.await.unwrap_err()
    })
    .await;
}

#[tokio::test]
async fn a_server_that_is_down_is_transient() {
    let connect = async || <Db as Database>::Connection::connect(crate::NOWHERE).await.unwrap_err();
    assert_classified(true, 503, connect).await;
}

#[tokio::test]
async fn the_code_decides_and_not_the_text() {
    let world = World::new().await;
    for (code, transient) in crate::TRANSIENT_CODES {
        let statement = crate::raise(code, if *transient { "syntax error" } else { "deadlock detected" });
        let status = if *transient { 503 } else { 500 };
        assert_classified(*transient, status, async || failure_of(&world.pool, &statement).await).await;
    }
}
