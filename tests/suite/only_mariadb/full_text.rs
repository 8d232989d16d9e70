//! `join` beside a `FULLTEXT` index, whose pending changes InnoDB copies for each savepoint.

use std::fs;

use idempotent_runtime::{Claim, join, migrate};
use servers::Server;
use sqlx::{Connection as _, Executor as _, MySqlPool};

use crate::suite::harness::{Tx, World, claim};

const CREATE_NOTES: &str = "CREATE TABLE notes (id serial PRIMARY KEY, body text, FULLTEXT (body))";
const COUNT_INDEXED: &str = "SELECT count(*) FROM notes WHERE MATCH (body) AGAINST ('searchable')";

async fn add_note(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    tx.execute("INSERT INTO notes (body) VALUES ('searchable')").await.map(drop)
}

async fn add_note_and_fail(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    add_note(tx).await.and(Err(sqlx::Error::RowNotFound))
}

/// Returns the most memory that the server has used so far.
async fn peak_megabytes(pool: &MySqlPool) -> u64 {
    let pid_file: String = sqlx::query_scalar("SELECT @@pid_file").fetch_one(pool).await.unwrap();
    let pid = fs::read_to_string(pid_file).unwrap();
    let status = fs::read_to_string(format!("/proc/{}/status", pid.trim())).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() / 1024
}

/// Handles 2,000 items in one transaction. One copy left for each takes hundreds of megabytes.
async fn assert_takes_little_memory(server: &Server, handle: impl AsyncFn(&mut Tx<'_>, &Claim)) {
    let database = server.database().await;
    let pool = MySqlPool::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    pool.execute(CREATE_NOTES).await.unwrap();

    let before = peak_megabytes(&pool).await;
    let mut tx = pool.begin().await.unwrap();
    for id in 0..2000 {
        handle(&mut tx, &Claim::new("tests", id).unwrap()).await;
    }
    tx.commit().await.unwrap();
    let growth = peak_megabytes(&pool).await - before;
    assert!(growth < 100, "{growth} MB");
}

#[tokio::test]
async fn many_joins_in_one_transaction_take_little_of_the_servers_memory() {
    let server = Server::own_mariadb().await;
    assert_takes_little_memory(&server, async |tx, claim| _ = join(tx, claim, add_note).await.unwrap()).await;
}

#[tokio::test]
async fn a_nested_transaction_around_each_join_takes_little_of_the_servers_memory() {
    let server = Server::own_mariadb().await;
    assert_takes_little_memory(&server, async |tx, claim| {
        let mut nested = tx.begin().await.unwrap();
        join(&mut nested, claim, add_note).await.unwrap();
        nested.commit().await.unwrap();
    })
    .await;
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Processed,
    Duplicate,
    Failed,
    Nested,
}

impl Step {
    const ALL: [Self; 4] = [Self::Processed, Self::Duplicate, Self::Failed, Self::Nested];

    /// The message `old` must have been delivered.
    async fn run(self, tx: &mut Tx<'_>, key: &str) {
        match self {
            Self::Processed => assert!(join(tx, &claim(key), add_note).await.unwrap().is_processed()),
            Self::Duplicate => assert!(join(tx, &claim("old"), add_note).await.unwrap().is_duplicate()),
            Self::Failed => _ = join(tx, &claim(key), add_note_and_fail).await.unwrap_err(),
            Self::Nested => tx.begin().await.unwrap().commit().await.unwrap(),
        }
    }
}

#[tokio::test]
async fn a_rollback_to_the_callers_savepoint_leaves_its_earlier_rows_in_the_index() {
    let world = World::new().await;
    world.run(CREATE_NOTES).await;
    world.deliver("old").await.unwrap();
    for before in Step::ALL {
        for after in Step::ALL {
            let context = format!("{before:?} before the savepoint, {after:?} after it");
            let mut tx = world.pool.begin().await.unwrap();
            before.run(&mut tx, &context).await;
            add_note(&mut tx).await.unwrap();
            tx.execute("SAVEPOINT mine").await.unwrap();
            after.run(&mut tx, "undone").await;
            tx.execute("ROLLBACK TO SAVEPOINT mine").await.unwrap();
            tx.commit().await.unwrap();
            assert_eq!(
                world.number(COUNT_INDEXED).await,
                world.number("SELECT count(*) FROM notes").await,
                "{context}"
            );
        }
    }
}

#[tokio::test]
async fn a_failed_join_leaves_the_callers_rows_in_the_index() {
    let world = World::new().await;
    world.run(CREATE_NOTES).await;
    let mut tx = world.pool.begin().await.unwrap();
    join(&mut tx, &claim("first"), add_note).await.unwrap();
    add_note(&mut tx).await.unwrap();
    join(&mut tx, &claim("second"), add_note_and_fail).await.unwrap_err();
    tx.commit().await.unwrap();
    assert_eq!(world.number(COUNT_INDEXED).await, 2);
}
