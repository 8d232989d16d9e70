//! An outage uses up none of a message's attempts, even if it is not transient. A transient error need not be an outage.

use std::cell::Cell;

use consumer_support::{Shutdown, outage};
use idempotent_runtime::{Claim, Outcome, deliver, idempotent, is_transient, migrate};
use servers::PostgresFixture;
use sqlx::{Executor as _, PgPool, PgTransaction};

/// The number of calls that fail before the outage ends.
const FAILURES: usize = 2;

async fn database() -> PostgresFixture {
    let database = PostgresFixture::start().await;
    migrate(&database.pool).await.unwrap();
    database.execute("CREATE TABLE accounts (cents) AS VALUES (0)").await;
    database
}

async fn credit(pool: &PgPool) -> sqlx::Result<Outcome<()>> {
    let update = "UPDATE accounts SET cents = cents + 1";
    deliver(pool, &Claim::new("credit", "evt_1")?, async |tx| tx.execute(update).await.map(drop)).await
}

/// Checks that a delivery on `pool` fails with `code`, and that `retry_message` waits until `repair` has run.
async fn check_waits(database: &PostgresFixture, pool: &PgPool, code: &str, repair: &'static str) {
    let error = credit(pool).await.unwrap_err();
    assert_eq!(error.as_database_error().unwrap().code().unwrap(), code);
    assert!(!is_transient(&error), "{error}");

    let calls = Cell::new(0);
    let handler = || async {
        if calls.replace(calls.get() + 1) == FAILURES {
            database.execute(repair).await;
        }
        credit(pool).await
    };
    let result = outage::retry_message(&Shutdown::new(), handler).await.unwrap();
    assert_eq!(result.unwrap(), Outcome::Processed(()));
    assert_eq!(calls.get(), FAILURES + 1);
    assert_eq!(credit(pool).await.unwrap(), Outcome::Duplicate);
    assert_eq!(database.number("SELECT cents FROM accounts").await, 1);
}

#[tokio::test]
async fn a_message_waits_while_the_disk_is_full() {
    let database = database().await;
    database.fail_updates("true").await;
    check_waits(&database, &database.pool, "53100", "DROP TRIGGER outage ON accounts").await;
}

#[tokio::test]
async fn a_message_waits_while_the_login_is_refused() {
    let database = database().await;
    database.execute("CREATE ROLE app NOLOGIN PASSWORD 'secret'").await;
    database.execute("GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app").await;
    let options = (*database.pool.connect_options()).clone().username("app").password("secret");
    check_waits(&database, &PgPool::connect_lazy_with(options), "28000", "ALTER ROLE app LOGIN").await;
}

#[idempotent(key = "{id}", batch(name = "run_all", over = "id"))]
async fn run(tx: &mut PgTransaction<'_>, id: &str) -> sqlx::Result<()> {
    if id == "slow" {
        tx.execute("SET LOCAL statement_timeout = 1").await?;
        tx.execute("SELECT pg_sleep(60)").await?;
    }
    Ok(())
}

/// Waiting for that message would block the consumer for good.
#[tokio::test]
async fn one_messages_timeout_in_a_batch_is_no_outage() {
    let database = database().await;
    let was_called = Cell::new(false);
    let handler = || async {
        assert!(!was_called.replace(true), "the batch's error was taken for an outage");
        Ok(run_all(&database.pool, &["quick", "slow"]).await?)
    };
    let error = outage::retry_message(&Shutdown::new(), handler).await.unwrap().unwrap_err();
    assert!(is_transient(&error), "{error}");
}
