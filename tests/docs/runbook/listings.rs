//! The listings of "Repair messages", ported to each database as the page says, for the tests that follow its steps.

use std::sync::LazyLock;

use idempotent_runtime::{Claim, Database, Outcome};
use sqlx::{AssertSqlSafe, Executor, Pool, Transaction};
use url::Url;

use crate::harness::fixture::{code_spans, page, recipe, section};

/// A database that has its own copy of the listings.
pub(crate) trait Ported: Database {
    /// The statement that begins a repair's transaction.
    fn begin_statement() -> &'static str;

    async fn call_store_claim(tx: &mut Transaction<'_, Self>, claim: Claim) -> sqlx::Result<Outcome<()>>;

    async fn call_settle_payment(tx: &mut Transaction<'_, Self>, claim: Claim) -> sqlx::Result<Outcome<i64>>;

    async fn call_delete_claim(tx: &mut Transaction<'_, Self>, consumer: &str, claim: &Claim) -> anyhow::Result<()>;

    async fn call_set_position(
        tx: &mut Transaction<'_, Self>,
        consumer: &str,
        claim: &Claim,
        from: Option<i64>,
        to: i64,
    ) -> anyhow::Result<()>;
}

/// Includes the listings. To port them, the calling module defines its own `sqlx`.
macro_rules! include_listings {
    ($database:ty, $begin:expr) => {
        include_page!("runbook.1");
        include_page!("runbook.2");
        include_page!("runbook.3");
        include_page!("runbook.4");

        /// For a test that has one request at a time, so that any payment is that request's.
        async fn find_or_book_payment(tx: &mut PgTransaction<'_>) -> sqlx::Result<i64> {
            let find = || ::sqlx::query_scalar("SELECT id FROM payments");
            if let Some(id) = find().fetch_optional(&mut **tx).await? {
                return Ok(id);
            }
            sqlx::query("INSERT INTO payments (cents) VALUES (1)").execute(&mut **tx).await?;
            find().fetch_one(&mut **tx).await
        }

        impl super::Ported for $database {
            fn begin_statement() -> &'static str {
                $begin
            }

            async fn call_store_claim(tx: &mut PgTransaction<'_>, claim: Claim) -> sqlx::Result<Outcome<()>> {
                Box::pin(store_claim(tx, claim)).await
            }

            async fn call_settle_payment(tx: &mut PgTransaction<'_>, claim: Claim) -> sqlx::Result<Outcome<i64>> {
                Box::pin(settle_payment(tx, claim)).await
            }

            async fn call_delete_claim(
                tx: &mut PgTransaction<'_>,
                consumer: &str,
                claim: &Claim,
            ) -> anyhow::Result<()> {
                delete_claim(tx, consumer, claim).await
            }

            async fn call_set_position(
                tx: &mut PgTransaction<'_>,
                consumer: &str,
                claim: &Claim,
                from: Option<i64>,
                to: i64,
            ) -> anyhow::Result<()> {
                set_position(tx, consumer, claim, from, to).await
            }
        }
    };
}

mod postgres {
    include_listings!(sqlx::Postgres, "BEGIN");
}

mod mysql {
    mod sqlx {
        use ::sqlx::mysql::MySqlArguments;
        use ::sqlx::query::Query;
        use ::sqlx::{AssertSqlSafe, MySql};
        pub(super) use ::sqlx::{MySqlTransaction as PgTransaction, Result};

        /// Writes `?` for each parameter.
        pub(super) fn query(sql: &str) -> Query<'static, MySql, MySqlArguments> {
            let ported = (1..=9).fold(sql.to_owned(), |sql, index| sql.replace(&format!("${index}"), "?"));
            ::sqlx::query(AssertSqlSafe(ported))
        }
    }

    include_listings!(::sqlx::MySql, &super::BEGIN_ON_MYSQL);
}

mod sqlite {
    mod sqlx {
        pub(super) use ::sqlx::{Result, SqliteTransaction as PgTransaction, query};
    }

    include_listings!(::sqlx::Sqlite, &super::BEGIN_ON_SQLITE);
}

static BEGIN_ON_MYSQL: LazyLock<String> = LazyLock::new(|| argument_of_begin_with("transactions", "Locks"));
static BEGIN_ON_SQLITE: LazyLock<String> = LazyLock::new(|| argument_of_begin_with("runbook", "Repair messages"));

fn argument_of_begin_with(name: &str, heading: &str) -> String {
    let page = page(name);
    let call = code_spans(section(&page, heading)).find(|code| code.contains("begin_with(")).unwrap();
    call.split('"').nth(1).unwrap().to_owned()
}

/// A transaction of the operator's command.
pub(crate) struct Repair<DB: Ported> {
    pub(crate) tx: Transaction<'static, DB>,
}

impl<DB: Ported> Repair<DB> {
    pub(crate) async fn begin(pool: &Pool<DB>) -> Self {
        Self { tx: pool.begin_with(DB::begin_statement()).await.unwrap() }
    }

    pub(crate) async fn store_claim(&mut self, claim: Claim) -> sqlx::Result<Outcome<()>> {
        DB::call_store_claim(&mut self.tx, claim).await
    }

    pub(crate) async fn settle_payment(&mut self, claim: Claim) -> sqlx::Result<Outcome<i64>> {
        DB::call_settle_payment(&mut self.tx, claim).await
    }

    pub(crate) async fn delete_claim(&mut self, consumer: &str, claim: &Claim) -> anyhow::Result<()> {
        DB::call_delete_claim(&mut self.tx, consumer, claim).await
    }

    pub(crate) async fn set_position(
        &mut self,
        consumer: &str,
        claim: &Claim,
        from: Option<i64>,
        to: i64,
    ) -> anyhow::Result<()> {
        DB::call_set_position(&mut self.tx, consumer, claim, from, to).await
    }

    /// Runs the operator's own statements.
    pub(crate) async fn execute(&mut self, sql: &str)
    where
        for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    {
        (&mut *self.tx).execute(AssertSqlSafe(sql)).await.expect(sql);
    }

    pub(crate) async fn commit(self) {
        self.tx.commit().await.unwrap();
    }

    pub(crate) async fn roll_back(self) {
        self.tx.rollback().await.unwrap();
    }

    /// Commits, or rolls back if the last function has failed.
    pub(crate) async fn finish<T, E>(self, result: Result<T, E>) -> Result<T, E> {
        match result {
            Ok(_) => self.commit().await,
            Err(_) => self.roll_back().await,
        }
        result
    }
}

/// Calls the listing in a transaction of its own, as the next three functions do.
pub(crate) async fn store_claim<DB: Ported>(pool: &Pool<DB>, claim: Claim) -> sqlx::Result<Outcome<()>> {
    let mut repair = Repair::begin(pool).await;
    let result = repair.store_claim(claim).await;
    repair.finish(result).await
}

pub(crate) async fn settle_payment<DB: Ported>(pool: &Pool<DB>, claim: Claim) -> sqlx::Result<Outcome<i64>> {
    let mut repair = Repair::begin(pool).await;
    let result = repair.settle_payment(claim).await;
    repair.finish(result).await
}

pub(crate) async fn delete_claim<DB: Ported>(pool: &Pool<DB>, consumer: &str, claim: &Claim) -> anyhow::Result<()> {
    let mut repair = Repair::begin(pool).await;
    let result = repair.delete_claim(consumer, claim).await;
    repair.finish(result).await
}

pub(crate) async fn set_position<DB: Ported>(
    pool: &Pool<DB>,
    consumer: &str,
    claim: &Claim,
    from: Option<i64>,
    to: i64,
) -> anyhow::Result<()> {
    let mut repair = Repair::begin(pool).await;
    let result = repair.set_position(consumer, claim, from, to).await;
    repair.finish(result).await
}

/// Returns the page's query for a position, reduced to its number. The sender and the entity are pasted as they are.
pub(crate) fn position_query(consumer: &str, sender: &str, entity: &str) -> String {
    let query = recipe("runbook", "A message seems lost", 1).replace("order-7", entity).replace(';', "");
    format!("SELECT number FROM ({query}) AS found WHERE consumer = '{consumer}' AND sender = '{sender}'")
}

/// Adds the page's parameter, whose path begins with the schema `tenant_a`.
pub(crate) fn url_with_path(url: &str) -> String {
    let page = page("runbook");
    let mut spans = code_spans(section(&page, "Working with the tables"));
    let parameter = spans.find(|code| code.starts_with("options=")).unwrap();
    let separator = if Url::parse(url).unwrap().query().is_some() { '&' } else { '?' };
    format!("{url}{separator}{parameter}")
}
