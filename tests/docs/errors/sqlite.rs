//! The page's consumer through outages of SQLite, which has no server and no login.

#[path = "consumer.rs"]
mod consumer;

use std::time::Duration;

use servers::Database;
use sqlx::sqlite::SqlitePoolOptions;
use sqlx::{Sqlite as Db, SqlitePool};

use self::consumer::{assert_survives, create_tables};

async fn new_database() -> Database {
    Database::sqlite().await
}

#[tokio::test]
async fn the_file_is_read_only() {
    let database = new_database().await;
    let options = (*create_tables(database.url()).await.connect_options()).clone();
    // Permissions would not stop root, so each call opens the file anew, in the mode that the test has set.
    let pool = SqlitePoolOptions::new().after_release(|_, _| Box::pin(async { Ok(false) }));
    let pool = pool.connect_lazy_with(options.clone());
    let set_read_only = async |read_only| pool.set_connect_options(options.clone().read_only(read_only));
    assert_survives(&pool, set_read_only(true), async |()| set_read_only(false).await).await;
}

#[tokio::test]
async fn another_writer_holds_the_lock() {
    let database = new_database().await;
    let other = create_tables(database.url()).await;
    let options = (*other.connect_options()).clone().busy_timeout(Duration::from_millis(200));
    let pool = SqlitePool::connect_with(options).await.unwrap();
    let lock = async { other.begin_with("BEGIN IMMEDIATE").await.unwrap() };
    assert_survives(&pool, lock, async |lock| lock.rollback().await.unwrap()).await;
}
