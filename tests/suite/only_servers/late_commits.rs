//! A cancelled commit may land while `testing::check` reads the tables. It still counts as one change.

use std::time::Duration;

use idempotent_runtime::{join, testing};
use sqlx::{AssertSqlSafe, Executor as _, Pool};
use tokio::time::sleep;

use crate::Db;
use crate::suite::harness::{Tx, World, beginning_with, claim, record};

/// Under this isolation level, one transaction would not be enough.
const READ_COMMITTED: &str = match <Db as sqlx::Database>::NAME.as_bytes() {
    b"MySQL" => "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    _ => "SET default_transaction_isolation = 'read committed'",
};

const CLOSE_AND_OPEN_GATE: (&str, &str) = match <Db as sqlx::Database>::NAME.as_bytes() {
    b"MySQL" => ("LOCK TABLES gate WRITE", "UNLOCK TABLES"),
    _ => ("BEGIN; LOCK TABLE gate", "COMMIT"),
};

/// Commits slowly, and meanwhile stops the check at the table `gate`, between the tables that the handler writes.
async fn commit_behind_gate(pool: Pool<Db>, tx: Tx<'static>) -> sqlx::Result<()> {
    let (close, open) = CLOSE_AND_OPEN_GATE;
    let mut gate = pool.acquire().await?;
    gate.execute(close).await?;
    sleep(Duration::from_millis(200)).await;
    tx.commit().await?;
    gate.execute(open).await.map(drop)
}

#[tokio::test]
async fn a_commit_that_lands_between_two_tables_counts_once() {
    let world = World::with(beginning_with(READ_COMMITTED)).await;
    // A server lists its tables in any order, so there are several on each side.
    let (earlier, later) = (["a", "b", "c", "d"], ["w", "x", "y", "z"]);
    for table in [&earlier[..], &["gate"], &later].concat() {
        world.run(&format!("CREATE TABLE {table} (id int)")).await;
    }
    let inserts =
        [earlier, later].concat().iter().map(|table| format!("INSERT INTO {table} VALUES (1)")).collect::<Vec<_>>();
    // The check does not wait for this pool, as it cannot wait for a connection that has been closed.
    let other = Pool::<Db>::connect(world.database.url()).await.unwrap();

    let deliver = async |n: u64| {
        let mut tx = other.begin().await?;
        let handler = async |tx: &mut Tx<'_>| {
            record(tx, "m").await?;
            tx.execute(AssertSqlSafe(inserts.join("; "))).await.map(drop)
        };
        let outcome = join(&mut tx, &claim(&n.to_string()), handler).await?;
        if outcome.is_processed() {
            tokio::spawn(commit_behind_gate(other.clone(), tx)).await.unwrap()?;
        }
        Ok::<_, sqlx::Error>(outcome)
    };
    testing::check(&world.pool, deliver).await.unwrap();
    assert_eq!(world.effects().await, world.claims().await);
}
