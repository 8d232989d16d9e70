//! Errors that depend on a table's definition mean the same by hand, singly, with `join` and in a batch.

use idempotent_runtime::Disposition::{self, DeadLetter, Retry};
use idempotent_runtime::{Claim, Isolation, http_status, is_transient, join};
use sqlx::{Executor as _, MySqlPool};

use crate::DriverError;
use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim, deliver_to, record};

/// Returns the error of `body` in each kind of call. Only the healthy messages beside it may take effect.
async fn errors_of(
    world: &World,
    in_batch: Claim,
    body: impl AsyncFn(&mut Tx<'_>) -> sqlx::Result<()>,
) -> [sqlx::Error; 4] {
    let handler = async |tx: &mut Tx<'_>, key: &str| {
        record(tx, key).await?;
        if key == "m" { body(tx).await } else { Ok(()) }
    };

    let mut tx = world.pool.begin().await.unwrap();
    let by_hand = handler(&mut tx, "m").await.unwrap_err();
    tx.rollback().await.unwrap();

    let single = deliver_to(&world.pool, "m", async |tx| handler(tx, "m").await).await.unwrap_err();

    let mut tx = world.pool.begin().await.unwrap();
    join(&mut tx, &claim("sibling"), async |tx| handler(tx, "sibling").await).await.unwrap();
    let joined = join(&mut tx, &claim("m"), async |tx| handler(tx, "m").await).await.unwrap_err();
    tx.commit().await.unwrap();

    let keys = ["before", "m", "after"];
    let claims = [claim("before"), in_batch, claim("after")];
    let batch = deliver_batch(&world.pool, claims.map(Ok), async |tx, index| handler(tx, keys[index]).await);
    let mut results = Box::pin(batch).await.unwrap();
    assert_eq!(labels(&results), ["processed", "failed", "processed"]);

    assert_eq!((world.effects().await, world.claims().await), (3, 3));
    [by_hand, single, joined, results.remove(1).unwrap_err()]
}

fn number(error: &sqlx::Error) -> u16 {
    error.as_database_error().unwrap().downcast_ref::<DriverError>().number()
}

fn advice(error: &sqlx::Error) -> (Disposition, bool, u16) {
    (Disposition::of(error), is_transient(error), http_status(error))
}

#[tokio::test]
async fn bound_text_outside_the_columns_character_set_is_retried_on_mysql_and_a_dead_letter_on_mariadb() {
    for (character_set, text) in [("utf8mb3", "😅"), ("latin1", "Łódź")] {
        let world = World::new().await;
        world.run(&format!("CREATE TABLE names (name varchar(9) CHARACTER SET {character_set})")).await;
        let insert = async |tx: &mut Tx<'_>| {
            sqlx::query("INSERT INTO names VALUES (?)").bind(text).execute(&mut **tx).await.map(drop)
        };
        let is_mariadb = world.number("SELECT version() LIKE '%MariaDB%'").await == 1;
        let expected = if is_mariadb { (1366, (DeadLetter, false, 400)) } else { (3988, (Retry, false, 500)) };
        for error in errors_of(&world, claim("m"), insert).await {
            assert_eq!((number(&error), advice(&error)), expected, "{error}");
        }

        world.run("ALTER TABLE names CONVERT TO CHARACTER SET utf8mb4").await;
        // On MySQL, a statement that was prepared earlier still converts its parameter to the old character set.
        let restarted = MySqlPool::connect(world.database.url()).await.unwrap();
        assert!(deliver_to(&restarted, "m", insert).await.unwrap().is_processed());
    }
}

#[tokio::test]
async fn a_table_that_is_altered_after_the_first_read_is_transient() {
    let world = World::new().await;
    world.run("CREATE TABLE plans (id int PRIMARY KEY); INSERT INTO plans VALUES (1)").await;
    let read_plans = async |tx: &mut Tx<'_>| tx.execute("SELECT * FROM plans").await.map(drop);
    let during_a_migration = async |tx: &mut Tx<'_>| {
        tx.execute("SELECT * FROM effects").await?;
        world.run("ALTER TABLE plans FORCE, ALGORITHM = COPY").await;
        read_plans(tx).await
    };
    // A shared transaction is read committed, and has no old snapshot.
    let in_batch = claim("m").isolation(Isolation::RepeatableRead);
    for error in errors_of(&world, in_batch, during_a_migration).await {
        assert_eq!(number(&error), 1412, "{error}");
        assert_eq!(advice(&error), (Retry, true, 503), "{error}");
    }
    assert!(deliver_to(&world.pool, "m", read_plans).await.unwrap().is_processed());
}
