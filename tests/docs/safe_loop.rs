//! The loop under "Nested transactions", and the runbook's steps for a loop that was not written that way.

use idempotent_runtime::{Claim, Disposition, Outcome, deliver, join, migrate};
use servers::{Database, Server};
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

async fn credit<DB: sqlx::Database>(tx: &mut Transaction<'_, DB>, account: i64) -> sqlx::Result<()>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let sql = format!("UPDATE accounts SET payments = payments + 1 WHERE id = {account}");
    tx.execute(AssertSqlSafe(sql)).await.map(drop)
}

/// Includes the listing for one database.
macro_rules! listing {
    ($database:ty) => {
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
    };
}

mod postgres {
    listing!(sqlx::Postgres);

    #[tokio::test]
    async fn the_other_accounts_are_paid_once() {
        let server = Server::own_postgres().await;
        let database = server.database().await;
        let pool = open_bank(&database).await;
        for outcome in ["processed", "duplicate"] {
            assert_eq!(pay_out(&pool, "1").await.unwrap().as_str(), outcome);
            assert_eq!(payments(&pool).await, [1, 1, 0, 1]);
        }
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

    #[tokio::test]
    async fn a_dead_letter_runs_again_after_its_unclaimed_writes_are_undone() {
        let server = Server::own_postgres().await;
        let database = server.database().await;
        let pool = open_bank(&database).await;
        let (payout, fee) = (Claim::new("payout", 1).unwrap(), Claim::new("fee", 1).unwrap());
        let pay = async |tx: &mut PgTransaction<'_>| {
            let mut nested = tx.begin().await?;
            credit(&mut nested, 1).await?;
            join(&mut nested, &fee, async |tx| credit(tx, 2).await).await?;
            nested.commit().await
        };
        let careless = deliver(&pool, &payout, async |tx| {
            let _ = credit(tx, 3).await;
            while pay(tx).await.is_err() {}
            Ok::<_, sqlx::Error>(())
        });
        assert_eq!(Disposition::of(&careless.await.unwrap_err()), Disposition::DeadLetter);
        assert_eq!(payments(&pool).await, [1, 1, 0, 0]);

        pool.execute("UPDATE accounts SET payments = 0 WHERE id = 1").await.unwrap();
        assert!(deliver(&pool, &payout, pay).await.unwrap().is_processed());
        assert_eq!(payments(&pool).await, [1, 1, 0, 0]);
    }
}

mod mariadb {
    listing!(sqlx::MySql);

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
    listing!(sqlx::Sqlite);

    #[tokio::test]
    async fn only_a_trigger_that_rolls_back_gives_a_dead_letter() {
        let database = Database::sqlite().await;
        let pool = open_bank(&database).await;
        assert!(pay_out(&pool, "1").await.unwrap().is_processed());
        assert_eq!(payments(&pool).await, [1, 1, 0, 1]);

        let trigger = "
            CREATE TRIGGER frozen BEFORE UPDATE ON accounts WHEN NEW.id = 2
            BEGIN SELECT RAISE(ROLLBACK, 'frozen'); END";
        pool.execute(trigger).await.unwrap();
        assert_eq!(Disposition::of(&pay_out(&pool, "2").await.unwrap_err()), Disposition::DeadLetter);
        assert_eq!(payments(&pool).await, [1, 1, 0, 2]);
    }
}
