//! `join` beside a `FULLTEXT` index, whose pending changes InnoDB copies for each savepoint.

use std::fs;

use idempotent_runtime::{Claim, join, migrate};
use servers::Server;
use sqlx::{Executor as _, MySqlPool};

use crate::suite::harness::{Tx, World, claim};

const CREATE_NOTES: &str = "CREATE TABLE notes (id serial PRIMARY KEY, body text, FULLTEXT (body))";

async fn add_note(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    tx.execute("INSERT INTO notes (body) VALUES ('searchable')").await.map(drop)
}

/// Returns the most memory that the server has used so far.
async fn peak_megabytes(pool: &MySqlPool) -> u64 {
    let pid_file: String = sqlx::query_scalar("SELECT @@pid_file").fetch_one(pool).await.unwrap();
    let pid = fs::read_to_string(pid_file).unwrap();
    let status = fs::read_to_string(format!("/proc/{}/status", pid.trim())).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() / 1024
}

/// One copy left for each call takes hundreds of megabytes.
#[tokio::test]
async fn many_joins_in_one_transaction_take_little_of_the_servers_memory() {
    let server = Server::own_mariadb().await;
    let database = server.database().await;
    let pool = MySqlPool::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    pool.execute(CREATE_NOTES).await.unwrap();

    let before = peak_megabytes(&pool).await;
    let mut tx = pool.begin().await.unwrap();
    for id in 0..2000 {
        join(&mut tx, &Claim::new("tests", id).unwrap(), add_note).await.unwrap();
    }
    tx.commit().await.unwrap();
    let growth = peak_megabytes(&pool).await - before;
    assert!(growth < 100, "{growth} MB");
}

#[tokio::test]
async fn a_failed_join_leaves_the_callers_rows_in_the_index() {
    let world = World::new().await;
    world.run(CREATE_NOTES).await;
    let mut tx = world.pool.begin().await.unwrap();
    join(&mut tx, &claim("first"), add_note).await.unwrap();
    add_note(&mut tx).await.unwrap();
    let fails = async |tx: &mut Tx<'_>| add_note(tx).await.and(Err::<(), _>(sqlx::Error::RowNotFound));
    join(&mut tx, &claim("second"), fails).await.unwrap_err();
    tx.commit().await.unwrap();
    assert_eq!(world.number("SELECT count(*) FROM notes WHERE MATCH (body) AGAINST ('searchable')").await, 2);
}
