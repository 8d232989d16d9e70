//! The safe loop while a column's character set is widened. `tests/engines` runs this on MySQL, where the statements that
//! a connection has already prepared go on rejecting the text.

use std::cell::Cell;

use futures_util::{StreamExt as _, stream};
use idempotent_runtime::{Claim, Outcome, deliver, migrate};
use servers::{Database, eventually};
use sqlx::{Executor as _, MySqlPool, MySqlTransaction as PgTransaction};

include_page!("transactions.1");

const WORKERS: usize = 8;
/// The messages from this number on have an item that needs the wider column.
const FIRST_WIDE: i64 = 1_000_000;

fn items(message: i64) -> [i64; 3] {
    [0, 1, 2].map(|item| message * 3 + item)
}

async fn credit(tx: &mut PgTransaction<'_>, account: i64) -> sqlx::Result<()> {
    let name = if account / 3 >= FIRST_WIDE && account % 3 == 1 { "😅" } else { "Ada" };
    sqlx::query("INSERT INTO payments VALUES (?, ?)").bind(account).bind(name).execute(&mut **tx).await.map(drop)
}

async fn pay_out(pool: &MySqlPool, message: i64) -> sqlx::Result<Outcome<()>> {
    deliver(pool, &Claim::new("payout", message)?, async |tx| pay_all(tx, &items(message)).await).await
}

#[tokio::test]
async fn no_item_is_lost_and_new_connections_run_every_message() {
    let database = Database::mariadb().await;
    let pool = MySqlPool::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    pool.execute("CREATE TABLE payments (account bigint, name varchar(9)) CHARACTER SET utf8mb3").await.unwrap();

    // Narrow messages flow until the migration is done, and the wide ones follow them.
    let (sent, is_widened) = (Cell::new(0), Cell::new(false));
    let narrow = (0..).take_while(|_| !is_widened.get()).inspect(|_| sent.set(sent.get() + 1));
    let wide = FIRST_WIDE..FIRST_WIDE + 100;
    let traffic = stream::iter(narrow.chain(wide.clone())).for_each_concurrent(WORKERS, async |message| {
        if let Err(error) = pay_out(&pool, message).await {
            assert_eq!(Disposition::of(&error), Disposition::Retry, "{error}");
        }
    });
    let migration = async {
        eventually("the traffic has started", async || sent.get() > 50).await;
        pool.execute("ALTER TABLE payments CONVERT TO CHARACTER SET utf8mb4").await.unwrap();
        is_widened.set(true);
    };
    tokio::join!(traffic, migration);

    let restarted = MySqlPool::connect(database.url()).await.unwrap();
    let messages = (0..sent.get()).chain(wide);
    for message in messages.clone() {
        pay_out(&restarted, message).await.unwrap();
    }
    let paid: Vec<i64> = sqlx::query_scalar("SELECT account FROM payments ORDER BY 1").fetch_all(&pool).await.unwrap();
    let expected: Vec<_> = messages.flat_map(items).collect();
    assert!(paid == expected, "{} payments for {} items", paid.len(), expected.len());
}
