//! Repairs on each database while retries race with the operator. The handler has `replay`, and calls a `join` handler.

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Outcome, is_transient, join, migrate, replay};
use servers::{Database, Server};
use sqlx::{ColumnIndex, Decode, Executor, Pool, Row as _, Sqlite, Transaction, Type};

use super::listings::{Ported, Repair, store_claim};

const PAY: &str = "racing.pay";
const RECEIPT: &str = "racing.receipt";
const INSERT_RECEIPT: &str = "INSERT INTO receipts VALUES (1)";

fn claim(consumer: &'static str, request: u32) -> Claim {
    Claim::new(consumer, request).unwrap().sender("acme")
}

/// Its tables hold the effects of one request at a time.
struct Shop<DB: Ported> {
    pool: Pool<DB>,
}

impl<DB: Ported> Shop<DB>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> i64: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
{
    async fn open(url: &str) -> Self {
        let pool = Pool::connect(url).await.unwrap();
        migrate(&pool).await.unwrap();
        pool.execute(match DB::NAME {
            "PostgreSQL" => "CREATE TABLE payments (id bigint GENERATED ALWAYS AS IDENTITY, cents bigint)",
            "MySQL" => "CREATE TABLE payments (id bigint AUTO_INCREMENT PRIMARY KEY, cents bigint)",
            _ => "CREATE TABLE payments (id integer PRIMARY KEY AUTOINCREMENT, cents bigint)",
        })
        .await
        .unwrap();
        pool.execute("CREATE TABLE receipts (id bigint)").await.unwrap();
        Self { pool }
    }

    async fn pay(&self, request: u32) -> sqlx::Result<Outcome<i64>> {
        let body = async |tx: &mut Transaction<'_, DB>| {
            tx.execute("INSERT INTO payments (cents) VALUES (1)").await?;
            join(tx, &claim(RECEIPT, request), async |tx| tx.execute(INSERT_RECEIPT).await.map(drop)).await?;
            Ok(tx.fetch_one("SELECT max(id) FROM payments").await?.get(0))
        };
        Box::pin(replay(&self.pool, &claim(PAY, request), body)).await
    }

    async fn ids(&self, query: &'static str) -> Vec<i64> {
        self.pool.fetch_all(query).await.unwrap().iter().map(|row| row.get(0)).collect()
    }

    /// Runs `repair` beside three clients that retry. One effect of each handler must remain, and be in the response.
    async fn race(&self, request: u32, repair: impl Future<Output = ()>) {
        let client = async |_| {
            for _ in 0..3 {
                if let Err(error) = self.pay(request).await {
                    assert!(is_transient(&error), "{error}");
                }
            }
        };
        tokio::join!(biased; Box::pin(repair), join_all((0..3).map(client)));

        let response = self.pay(request).await.unwrap().value().unwrap();
        assert_eq!(self.ids("SELECT id FROM payments").await, [response], "{} {request}", DB::NAME);
        assert_eq!(self.ids("SELECT id FROM receipts").await, [1], "{} {request}", DB::NAME);
        self.pool.execute("DELETE FROM payments; DELETE FROM receipts").await.unwrap();
    }

    async fn settle(&self, request: u32) {
        let mut repair = Repair::begin(&self.pool).await;
        repair.settle_payment(claim(PAY, request)).await.unwrap();
        repair.store_claim(claim(RECEIPT, request)).await.unwrap();
        repair.commit().await;
        if self.ids("SELECT id FROM receipts").await.is_empty() {
            self.pool.execute(INSERT_RECEIPT).await.unwrap();
        }
    }

    async fn rerun(&self, request: u32, has_run: bool) {
        if !has_run {
            store_claim(&self.pool, claim(PAY, request)).await.unwrap();
            store_claim(&self.pool, claim(RECEIPT, request)).await.unwrap();
        }
        let mut repair = Repair::begin(&self.pool).await;
        for consumer in [PAY, RECEIPT] {
            repair.delete_claim(consumer, &claim(consumer, request)).await.unwrap();
        }
        repair.execute("DELETE FROM payments; DELETE FROM receipts").await;
        repair.commit().await;
    }

    async fn replace_response(&self, request: u32, wrong: i64) {
        let mut repair = Repair::begin(&self.pool).await;
        repair.delete_claim(PAY, &claim(PAY, request)).await.unwrap();
        repair.execute("DELETE FROM payments").await;
        let outcome = repair.settle_payment(claim(PAY, request)).await.unwrap();
        assert!(outcome.is_processed() && outcome.value() != Some(wrong));
        repair.commit().await;
    }

    async fn check(url: &str) {
        let shop = Self::open(url).await;
        for request in 0..30 {
            let has_run = request % 2 == 0;
            if has_run {
                shop.pay(request).await.unwrap();
            }
            match request % 3 {
                0 => shop.race(request, shop.settle(request)).await,
                1 => shop.race(request, shop.rerun(request, has_run)).await,
                _ => {
                    let wrong = shop.pay(request).await.unwrap().value().unwrap();
                    shop.race(request, shop.replace_response(request, wrong)).await;
                }
            }
        }
    }
}

#[tokio::test]
async fn each_repair_leaves_one_effect_on_postgres() {
    Shop::<sqlx::Postgres>::check(Database::postgres().await.url()).await;
}

#[tokio::test]
async fn each_repair_leaves_one_effect_behind_pgbouncer() {
    let database = Database::postgres().await;
    Shop::<sqlx::Postgres>::check(Server::pgbouncer_with(&database, 3).await.url()).await;
}

#[tokio::test]
async fn each_repair_leaves_one_effect_on_mariadb() {
    Shop::<sqlx::MySql>::check(Database::mariadb().await.url()).await;
}

#[tokio::test]
async fn each_repair_leaves_one_effect_on_sqlite() {
    Shop::<Sqlite>::check(Database::sqlite().await.url()).await;
}

/// Why the page has `BEGIN IMMEDIATE`: a transaction that has read cannot wait for another writer.
#[tokio::test]
async fn on_sqlite_a_deferred_transaction_that_reads_first_fails_beside_a_writer() {
    let database = Database::sqlite().await;
    let shop = Shop::<Sqlite>::open(database.url()).await;
    shop.pay(1).await.unwrap();

    let mut deferred = Repair { tx: shop.pool.begin().await.unwrap() };
    deferred.execute("SELECT * FROM payments").await;
    let writer = Repair::begin(&shop.pool).await;
    let error = deferred.delete_claim(PAY, &claim(PAY, 1)).await.unwrap_err();
    assert!(is_transient(error.as_ref()), "{error}");
    assert!(is_transient(&deferred.store_claim(claim(PAY, 2)).await.unwrap_err()));
    deferred.roll_back().await;
    writer.commit().await;

    let immediate = async {
        let mut repair = Repair::begin(&shop.pool).await;
        repair.execute("SELECT * FROM payments").await;
        repair.delete_claim(PAY, &claim(PAY, 1)).await.unwrap();
        repair.settle_payment(claim(PAY, 1)).await.unwrap();
        repair.commit().await;
    };
    shop.race(1, immediate).await;
}
