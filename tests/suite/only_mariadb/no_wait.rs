//! MySQL has no lock timeout below a second, and yet a single key with a `wait` of zero gets its answer at once.

use std::time::Duration;

use idempotent_runtime::{deliver, migrate};
use servers::Server;
use sqlx::{Executor as _, MySqlPool, Row as _};

use crate::suite::harness::results::labels;
use crate::suite::harness::{claim, claim_in};

#[tokio::test]
async fn a_delivery_that_may_not_wait_spends_no_second_on_the_lock() {
    let server = Server::own_mariadb().await;
    let pool = MySqlPool::connect(server.database().await.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    let mut holder = pool.begin().await.unwrap();
    claim_in(&mut holder, &claim("m")).await.unwrap();

    let result = deliver(&pool, &claim("m").wait(Duration::ZERO), async |_| Ok(())).await;
    assert_eq!(labels(&[result]), ["InProgress"]);
    let row = pool.fetch_one("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_time'").await.unwrap();
    let milliseconds: u64 = row.get::<String, _>(1).parse().unwrap();
    assert!(milliseconds < 900, "the server has waited for {milliseconds} ms");
}
