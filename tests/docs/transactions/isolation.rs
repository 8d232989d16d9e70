//! The advice for a body that reads a row and then writes it, on MySQL and MariaDB.

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Isolation, deliver, is_transient, migrate};
use servers::Database;
use sqlx::{Executor as _, MySqlPool, MySqlTransaction};
use tokio::sync::Barrier;

const GIFTS: usize = 8;
const READ: &str = "SELECT total FROM funds WHERE id = 1";

#[derive(Clone, Copy)]
enum Read {
    Plain,
    Locking,
}

/// Delivers gifts of 100 all at once, and then redelivers each. Returns the total, and how many deliveries failed.
async fn give(level: Isolation, read: Read) -> (i64, usize) {
    let database = Database::mariadb().await;
    let pool = MySqlPool::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    pool.execute("CREATE TABLE funds (id int PRIMARY KEY, total bigint); INSERT INTO funds VALUES (1, 0)")
        .await
        .unwrap();

    let gift = async |id: usize, overlap: &Barrier| {
        let body = async |tx: &mut MySqlTransaction<'_>| {
            // Later versions of MariaDB turn this on, and then report the conflict.
            tx.execute("/*M!101108 SET innodb_snapshot_isolation = OFF */").await?;
            let total: i64 = match read {
                Read::Plain => {
                    let total = sqlx::query_scalar(READ).fetch_one(&mut **tx).await.unwrap();
                    overlap.wait().await;
                    total
                }
                Read::Locking => {
                    overlap.wait().await;
                    sqlx::query_scalar("SELECT total FROM funds WHERE id = 1 FOR UPDATE").fetch_one(&mut **tx).await?
                }
            };
            sqlx::query("UPDATE funds SET total = ? WHERE id = 1").bind(total + 100).execute(&mut **tx).await
        };
        deliver(&pool, &Claim::new("gifts", id)?.isolation(level), body).await
    };

    let together = Barrier::new(GIFTS);
    let results = join_all((0..GIFTS).map(|id| gift(id, &together))).await;
    let errors: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    assert!(errors.iter().all(|error| is_transient(error)), "{errors:?}");
    for id in 0..GIFTS {
        gift(id, &Barrier::new(1)).await.unwrap();
    }
    (sqlx::query_scalar(READ).fetch_one(&pool).await.unwrap(), errors.len())
}

#[tokio::test]
async fn repeatable_read_loses_updates_without_an_error() {
    assert_eq!(give(Isolation::RepeatableRead, Read::Plain).await, (100, 0));
}

#[tokio::test]
async fn serializable_keeps_every_update_after_redeliveries() {
    assert_eq!(give(Isolation::Serializable, Read::Plain).await, (800, GIFTS - 1));
}

#[tokio::test]
async fn a_row_lock_keeps_every_update() {
    assert_eq!(give(Isolation::RepeatableRead, Read::Locking).await, (800, 0));
}
