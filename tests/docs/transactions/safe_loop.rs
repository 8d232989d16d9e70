//! The safe loop under "Nested transactions".

mod joined;
mod widened;

use std::assert_matches;

use idempotent_runtime::{Claim, Outcome, dead_letter, deliver, is_transient, migrate};
use servers::{Database, Server};
use sqlx::error::DatabaseError;
use sqlx::{AssertSqlSafe, Executor, Pool, Transaction};

/// Account 3 is closed, and rejects every payment.
async fn open_bank<DB: idempotent_runtime::Database>(database: &Database) -> Pool<DB>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let pool = Pool::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    let tables = "
        CREATE TABLE accounts (id integer PRIMARY KEY, payments integer DEFAULT 0, CHECK (id <> 3 OR payments = 0));
        INSERT INTO accounts (id) VALUES (1), (2), (3), (4)";
    pool.execute(tables).await.unwrap();
    pool
}

/// Marks a unique violation, as the page says to do for an error that the loop should forgive.
async fn credit<DB: sqlx::Database>(tx: &mut Transaction<'_, DB>, account: i64) -> sqlx::Result<()>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let sql = format!("UPDATE accounts SET payments = payments + 1 WHERE id = {account}");
    match tx.execute(AssertSqlSafe(sql)).await {
        Err(error) if error.as_database_error().is_some_and(DatabaseError::is_unique_violation) => {
            Err(dead_letter(error))
        }
        result => result.map(drop),
    }
}

/// Includes the listing for one database, with the tests that are the same on all.
macro_rules! listing {
    ($database:ty, $new_database:expr) => {
        use super::*;

        /// The page's name for the transaction.
        type PgTransaction<'c> = Transaction<'c, $database>;

        include_page!("transactions.1");

        async fn pay_out(pool: &Pool<$database>, id: &str) -> sqlx::Result<Outcome<()>> {
            deliver(pool, &Claim::new("payout", id)?, async |tx| pay_all(tx, &[1, 2, 3, 4]).await).await
        }

        async fn payments(pool: &Pool<$database>) -> Vec<i32> {
            sqlx::query_scalar("SELECT payments FROM accounts ORDER BY id").fetch_all(pool).await.unwrap()
        }

        /// Asserts that the payout fails with a retryable error that mentions `cause`.
        async fn assert_retried(pool: &Pool<$database>, cause: &str) {
            let error = pay_out(pool, "1").await.unwrap_err();
            assert!(error.to_string().contains(cause), "{error}");
            assert_eq!(Disposition::of(&error), Disposition::Retry, "{error}");
        }

        /// Delivers the payout twice, and asserts that it pays each open account once.
        async fn assert_pays_once(pool: &Pool<$database>) {
            for outcome in ["processed", "duplicate"] {
                assert_eq!(pay_out(pool, "1").await.unwrap().as_str(), outcome);
                assert_eq!(payments(pool).await, [1, 1, 0, 1]);
            }
        }

        #[tokio::test]
        async fn a_missing_column_pays_nobody_until_its_migration() {
            let database = $new_database.await;
            let pool: Pool<$database> = Pool::connect(database.url()).await.unwrap();
            migrate(&pool).await.unwrap();
            let accounts =
                "CREATE TABLE accounts (id integer PRIMARY KEY); INSERT INTO accounts VALUES (1), (2), (3), (4)";
            pool.execute(accounts).await.unwrap();
            assert_retried(&pool, "payments").await;

            pool.execute("ALTER TABLE accounts ADD COLUMN payments integer DEFAULT 0").await.unwrap();
            assert_eq!(payments(&pool).await, [0; 4]);
            for outcome in ["processed", "duplicate"] {
                assert_eq!(pay_out(&pool, "1").await.unwrap().as_str(), outcome);
                assert_eq!(payments(&pool).await, [1; 4]);
            }
        }

        #[tokio::test]
        async fn a_marked_unique_violation_is_forgiven() {
            let database = $new_database.await;
            let pool: Pool<$database> = open_bank(&database).await;
            // Paying account 2 would give it the same number as account 4.
            let numbers = "
                UPDATE accounts SET payments = id * 10 WHERE id <> 3;
                UPDATE accounts SET payments = 21 WHERE id = 4;
                CREATE UNIQUE INDEX distinct_payments ON accounts (payments)";
            pool.execute(numbers).await.unwrap();
            assert!(pay_out(&pool, "1").await.unwrap().is_processed());
            assert_eq!(payments(&pool).await, [11, 20, 0, 22]);
        }
    };
}

mod postgres {
    use crate::harness::fixture::Fixture;

    listing!(sqlx::Postgres, Database::postgres());

    #[tokio::test]
    async fn the_other_accounts_are_paid_once() {
        let server = Server::own_postgres().await;
        let database = server.database().await;
        assert_pays_once(&open_bank(&database).await).await;
    }

    #[tokio::test]
    async fn a_revoked_grant_is_retried_with_nothing_paid() {
        let db = Fixture::new().await;
        db.execute("DROP TABLE accounts").await;
        let owner = open_bank(&db.database).await;
        db.execute("GRANT SELECT, UPDATE ON accounts TO app; REVOKE UPDATE ON accounts FROM app").await;
        assert_retried(&db.app, "permission denied for table accounts").await;
        assert_eq!(payments(&owner).await, [0; 4]);

        db.execute("GRANT UPDATE ON accounts TO app").await;
        assert_pays_once(&db.app).await;
    }

    #[tokio::test]
    async fn a_lock_timeout_is_retried_with_nothing_paid() {
        let server = Server::own_postgres().await;
        let database = server.database().await;
        let pool: sqlx::PgPool = open_bank(&database).await;
        let impatient = Pool::connect_lazy_with((*pool.connect_options()).clone().options([("lock_timeout", 50)]));
        let mut holder = pool.begin().await.unwrap();
        credit(&mut holder, 2).await.unwrap();
        assert!(is_transient(&pay_out(&impatient, "1").await.unwrap_err()));
        holder.rollback().await.unwrap();
        assert_eq!(payments(&pool).await, [0; 4]);

        assert!(pay_out(&pool, "1").await.unwrap().is_processed());
        assert_eq!(payments(&pool).await, [1, 1, 0, 1]);
    }
}

mod mariadb {
    use crate::harness::fixture::{app_url, password};

    listing!(sqlx::MySql, Database::mariadb());

    #[tokio::test]
    async fn a_revoked_grant_is_retried_with_nothing_paid() {
        let server = Server::own_mariadb().await;
        let database = server.database().await;
        let owner: sqlx::MySqlPool = open_bank(&database).await;
        let account = format!(
            "CREATE USER app IDENTIFIED BY '{}';
            GRANT ALL ON processed_messages TO app;
            GRANT SELECT, UPDATE ON accounts TO app;
            REVOKE UPDATE ON accounts FROM app",
            password(database.url())
        );
        owner.execute(AssertSqlSafe(account)).await.unwrap();
        let app = Pool::connect(&app_url(database.url())).await.unwrap();
        assert_retried(&app, "UPDATE command denied").await;
        assert_eq!(payments(&owner).await, [0; 4]);

        owner.execute("GRANT UPDATE ON accounts TO app").await.unwrap();
        assert_pays_once(&app).await;
    }

    #[tokio::test]
    async fn a_deadlock_is_retried_with_nothing_paid() {
        let server = Server::own_mariadb().await;
        let database = server.database().await;
        let pool: sqlx::MySqlPool = open_bank(&database).await;
        // InnoDB rolls back the smaller transaction.
        let mut rival = pool.begin().await.unwrap();
        for _ in 0..50 {
            credit(&mut rival, 2).await.unwrap();
        }
        let close_the_cycle = async {
            // `processlist` cannot tell: it can still show the rival's last statement, which has the same text.
            let waiting = "
                SELECT 1 FROM information_schema.global_status
                WHERE variable_name = 'INNODB_ROW_LOCK_CURRENT_WAITS' AND variable_value > 0";
            servers::eventually("the payout waits", async || pool.fetch_optional(waiting).await.unwrap().is_some())
                .await;
            credit(&mut rival, 1).await.unwrap();
            rival.rollback().await.unwrap();
        };
        let (result, ()) = tokio::join!(pay_out(&pool, "1"), close_the_cycle);
        assert!(is_transient(&result.unwrap_err()));
        assert_eq!(payments(&pool).await, [0; 4]);

        assert!(pay_out(&pool, "1").await.unwrap().is_processed());
        assert_eq!(payments(&pool).await, [1, 1, 0, 1]);
    }
}

mod sqlite {
    use sqlx::sqlite::SqlitePoolOptions;

    listing!(sqlx::Sqlite, Database::sqlite());

    #[tokio::test]
    async fn a_full_disk_is_retried_with_nothing_paid() {
        let database = Database::sqlite().await;
        let owner: sqlx::SqlitePool = open_bank(&database).await;
        let large_receipt = "
            CREATE TABLE receipts (scan blob);
            CREATE TRIGGER receipt AFTER UPDATE ON accounts WHEN NEW.id = 2
            BEGIN INSERT INTO receipts VALUES (zeroblob(500000)); END";
        owner.execute(large_receipt).await.unwrap();
        let small_disk = SqlitePoolOptions::new().after_connect(|connection, _| {
            Box::pin(async { connection.execute("PRAGMA max_page_count = 50").await.map(drop) })
        });
        assert_retried(&small_disk.connect(database.url()).await.unwrap(), "disk is full").await;
        assert_eq!(payments(&owner).await, [0; 4]);

        assert_pays_once(&owner).await;
    }

    #[tokio::test]
    async fn a_trigger_that_rolls_back_is_retried_with_nothing_paid() {
        let database = Database::sqlite().await;
        let pool: sqlx::SqlitePool = open_bank(&database).await;
        let trigger = "
            CREATE TRIGGER frozen BEFORE UPDATE ON accounts WHEN NEW.id = 2
            BEGIN SELECT RAISE(ROLLBACK, 'frozen'); END";
        pool.execute(trigger).await.unwrap();
        assert_retried(&pool, "frozen").await;
        assert_eq!(payments(&pool).await, [0; 4]);

        pool.execute("DROP TRIGGER frozen").await.unwrap();
        assert_pays_once(&pool).await;
    }

    /// `credit` marks the unique violation, and the `CHECK` needs no mark.
    #[tokio::test]
    async fn a_forgiven_error_that_ends_the_transaction_gives_a_dead_letter() {
        for value in ["-1", "1"] {
            let database = Database::sqlite().await;
            let pool: sqlx::SqlitePool = open_bank(&database).await;
            let trigger = format!(
                "CREATE TABLE receipts (id integer UNIQUE CHECK (id > 0));
                INSERT INTO receipts VALUES (1);
                CREATE TRIGGER receipt AFTER UPDATE ON accounts WHEN NEW.id = 2
                BEGIN INSERT OR ROLLBACK INTO receipts VALUES ({value}); END"
            );
            pool.execute(AssertSqlSafe(trigger)).await.unwrap();
            let error = pay_out(&pool, "1").await.unwrap_err();
            assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
            assert_eq!(Disposition::of(&error), Disposition::DeadLetter, "{error}");
            assert_eq!(payments(&pool).await, [0, 0, 0, 1]);
        }
    }
}
