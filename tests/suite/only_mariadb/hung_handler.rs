//! A handler hangs on MariaDB, and `idle_transaction_timeout` frees its message, as the page on deploying advises.

use futures_util::future::join_all;
use idempotent_runtime::{Disposition, Outcome, idempotent, migrate};
use servers::Server;
use sqlx::{Executor as _, MySqlPool, MySqlTransaction};
use tokio::sync::oneshot;

/// As many as a pool has connections.
const MESSAGES: i64 = 10;

#[idempotent(key = "{id}", wait = "1m")]
async fn pay_then_await(
    tx: &mut MySqlTransaction<'_>,
    id: i64,
    last_step: impl Future<Output = ()>,
) -> sqlx::Result<()> {
    tx.execute(sqlx::query("INSERT INTO payments VALUES (?)").bind(id)).await?;
    last_step.await;
    Ok(())
}

/// Hangs a delivery after its write, and wakes it only when a redelivery to another instance has returned.
async fn hang_and_redeliver(hung_instance: &MySqlPool, other_instance: &MySqlPool, id: i64) {
    let (report_hang, has_hung) = oneshot::channel();
    let (wake, woken) = oneshot::channel();
    let delivery = pay_then_await(hung_instance, id, async {
        report_hang.send(()).unwrap();
        woken.await.unwrap();
    });
    let redelivery = async {
        has_hung.await.unwrap();
        assert_eq!(pay_then_await(other_instance, id, async {}).await.unwrap(), Outcome::Processed(()));
        wake.send(()).unwrap();
    };
    let (late_result, ()) = tokio::join!(delivery, redelivery);

    assert_eq!(Disposition::of(&late_result.unwrap_err()), Disposition::Retry);
    assert_eq!(pay_then_await(hung_instance, id, async {}).await.unwrap(), Outcome::Duplicate);
}

#[tokio::test]
async fn a_redelivery_runs_with_one_effect() {
    let server = Server::own_mariadb_with("--idle-transaction-timeout=5").await;
    let database = server.database().await;
    let hung_instance = MySqlPool::connect(database.url()).await.unwrap();
    let other_instance = MySqlPool::connect(database.url()).await.unwrap();
    migrate(&other_instance).await.unwrap();
    other_instance.execute("CREATE TABLE payments (id bigint)").await.unwrap();

    join_all((0..MESSAGES).map(|id| hang_and_redeliver(&hung_instance, &other_instance, id))).await;

    let payments = sqlx::query_scalar::<_, i64>("SELECT id FROM payments ORDER BY id").fetch_all(&other_instance);
    assert_eq!(payments.await.unwrap(), (0..MESSAGES).collect::<Vec<_>>());
}
