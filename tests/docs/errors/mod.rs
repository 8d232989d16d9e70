//! The listings and the advice of the errors page.
#![expect(clippy::duplicate_mod, reason = "`consumer.rs` is compiled for each database")]

mod mariadb;
mod postgres;
mod queue;
mod sqlite;

use idempotent_runtime::{Disposition, dead_letter};

use crate::harness::fixture::Fixture;

include_page!("errors.1");

#[idempotent(key = "{id}")]
async fn record_payment(tx: &mut PgTransaction<'_>, id: &str, amount: &str) -> anyhow::Result<()> {
    let cents: i64 = amount.parse().map_err(dead_letter)?;
    sqlx::query("INSERT INTO payments (cents) VALUES ($1)").bind(cents).execute(&mut **tx).await?;
    Ok(())
}

async fn on_message(pool: &PgPool, id: &str, amount: &str) -> Result<(), Disposition> {
    record_payment(pool, id, amount).await.map(drop).map_err(|error| Disposition::of(error.as_ref()))
}

fn needs_attention(error: &anyhow::Error) -> bool {
    !idempotent_runtime::is_transient(error.as_ref())
}

#[tokio::test]
async fn a_bad_message_is_dead_lettered_and_a_bad_deploy_is_retried() {
    let db = Fixture::new().await;
    assert_eq!(on_message(&db.app, "1", "500").await, Ok(()));
    assert_eq!(on_message(&db.app, "2", "five").await, Err(Disposition::DeadLetter));
    db.execute("DROP TABLE payments").await;
    assert_eq!(on_message(&db.app, "3", "500").await, Err(Disposition::Retry));
}

#[tokio::test]
async fn a_column_that_is_not_yet_widened_gives_dead_letters_that_can_be_redelivered() {
    let narrow_check = ("ADD CONSTRAINT small CHECK (cents < 100)", "DROP CONSTRAINT small, ADD CHECK (cents < 1000)");
    let narrow_varchar = ("ALTER cents TYPE varchar(2)", "ALTER cents TYPE varchar(3)");
    let db = Fixture::new().await;
    for (before, migration) in [narrow_check, narrow_varchar] {
        db.execute("DROP TABLE payments; DELETE FROM processed_messages").await;
        db.execute("CREATE TABLE payments (cents bigint); GRANT INSERT ON payments TO app").await;
        db.execute(&format!("ALTER TABLE payments {before}")).await;
        for id in ["1", "2"] {
            assert_eq!(on_message(&db.app, id, "500").await, Err(Disposition::DeadLetter), "{before}");
        }

        db.execute(&format!("ALTER TABLE payments {migration}")).await;
        for id in ["1", "2", "1", "2"] {
            assert_eq!(on_message(&db.app, id, "500").await, Ok(()), "{migration}");
        }
        assert_eq!(db.count("payments").await, 2);
    }
}

#[tokio::test]
async fn a_bad_deploy_needs_attention_and_a_lock_timeout_does_not() {
    let db = Fixture::new().await;
    db.execute("ALTER ROLE app SET lock_timeout = '10ms'").await;
    let app = PgPool::connect_with((*db.app.connect_options()).clone()).await.unwrap();
    let mut lock = db.owner.begin().await.unwrap();
    sqlx::query("LOCK payments").execute(&mut *lock).await.unwrap();
    assert!(!needs_attention(&record_payment(&app, "1", "500").await.unwrap_err()));

    sqlx::query("DROP TABLE payments").execute(&mut *lock).await.unwrap();
    lock.commit().await.unwrap();
    assert!(needs_attention(&record_payment(&app, "1", "500").await.unwrap_err()));
}

fn check_stock(order: &str) -> io::Result<()> {
    if order == "sold out" { Err(io::ErrorKind::NotFound.into()) } else { Ok(()) }
}

#[tokio::test]
async fn a_wrapped_error_rolls_back_and_reaches_the_caller() {
    let db = Fixture::new().await;
    assert_eq!(on_order(&db.app, "sold out").await.unwrap_err().kind(), io::ErrorKind::NotFound);
    assert_eq!(db.count("orders").await, 0);
    assert_eq!(db.count("processed_messages").await, 0);

    assert_eq!(on_order(&db.app, "7").await.unwrap(), Outcome::Processed(()));
    db.purge_after_days(36_499).await;
    assert_eq!(on_order(&db.app, "7").await.unwrap(), Outcome::Duplicate);
    assert_eq!(Disposition::of(&on_order(&db.app, "").await.unwrap_err()), Disposition::DeadLetter);
}
