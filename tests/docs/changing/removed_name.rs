//! The procedures that take a name out of use, with the handlers that the program has afterwards.

use idempotent_runtime::{Claim, Outcome, idempotent, migrate, removed};
use sqlx::PgTransaction;

use super::{Recipes, claim, run};
use crate::harness::fixture::{Fixture, recipe};

/// Edits the records to those of a release that had the name `old`, and none of `new`.
///
/// It first checks that the new names are refused in place of `unstated`, which is like `old` but has no `removed!`.
async fn deployed_before(db: &Fixture, old: &str, unstated: Option<&str>, new: &[&str]) {
    let records = "processed_messages_positions";
    db.execute(&format!("DELETE FROM {records} WHERE consumer = '' AND entity IN ('{}')", new.join("', '"))).await;
    if let Some(unstated) = unstated {
        db.execute(&format!("INSERT INTO {records} VALUES ('', '1f', '{unstated}', 0, now(), 0)")).await;
        migrate(&db.app).await.unwrap_err();
        db.execute(&format!("DELETE FROM {records} WHERE entity = '{unstated}'")).await;
    }
    db.execute(&format!("INSERT INTO {records} VALUES ('', '1f', '{old}', 0, now(), 0)")).await;
}

/// It shares its function's name with the handler that the page removes.
#[idempotent(key = "{id}")]
async fn send_fax(_tx: &mut PgTransaction<'_>, id: i64) -> sqlx::Result<()> {
    Ok(())
}

/// This is also where "Claim both keys" ends.
#[tokio::test]
async fn a_handler_can_be_added_after_a_removal() {
    let db = Fixture::new().await;
    deployed_before(&db, "billing.send_fax", Some("other.send_fax"), &["tests-docs.send_fax"]).await;
    migrate(&db.app).await.unwrap();
    assert_eq!(send_fax(&db.app, 1).await.unwrap(), Outcome::Processed(()));
}

struct Mail;
struct Stock;

impl Mail {
    #[idempotent(consumer = "corrected.mail", key = "{id}")]
    async fn once_shared(_tx: &mut PgTransaction<'_>, id: i64) -> sqlx::Result<()> {
        Ok(())
    }
}

impl Stock {
    #[idempotent(consumer = "corrected.stock", key = "{id}")]
    async fn once_shared(_tx: &mut PgTransaction<'_>, id: i64) -> sqlx::Result<()> {
        Ok(())
    }
}

removed!("tests-docs.once_shared");

#[tokio::test]
async fn handlers_that_shared_a_name_start_under_their_new_ones() {
    const SHARED: &str = "tests-docs.once_shared";
    let db = Fixture::new().await;
    deployed_before(&db, SHARED, None, &["corrected.mail", "corrected.stock"]).await;
    run(&db.app, claim(SHARED, 1)).await.unwrap();

    // The claims are rebuilt. Only the mail was sent.
    db.execute(&Recipes::read().delete_claims.replace("shop.fulfil", SHARED)).await;
    run(&db.app, claim("corrected.mail", 1)).await.unwrap();

    migrate(&db.app).await.unwrap();
    assert_eq!(Mail::once_shared(&db.app, 1).await.unwrap(), Outcome::Duplicate);
    assert_eq!(Stock::once_shared(&db.app, 1).await.unwrap(), Outcome::Processed(()));
}

#[idempotent(key = "{id}")]
async fn after_rename(_tx: &mut PgTransaction<'_>, id: i64) -> sqlx::Result<()> {
    Ok(())
}

removed!("tests-docs.before_rename");

#[tokio::test]
async fn a_renamed_handler_starts_after_the_runbooks_repair() {
    const OLD: &str = "tests-docs.before_rename";
    const NEW: &str = "tests-docs.after_rename";
    let db = Fixture::new().await;
    deployed_before(&db, OLD, Some("tests-docs.unstated"), &[NEW]).await;
    run(&db.app, claim(OLD, 1)).await.unwrap();

    let copy = recipe("runbook", "A handler was renamed", 0);
    db.execute(&copy.replace("billing.grant_credit", OLD).replace("billing.credit", NEW)).await;
    migrate(&db.app).await.unwrap();
    assert_eq!(after_rename(&db.app, 1).await.unwrap(), Outcome::Duplicate);
}

#[idempotent(consumer = "moved.positions", sequence(entity = "{order}", number = "version"))]
async fn moved_positions(_tx: &mut PgTransaction<'_>, order: i64, version: i64) -> sqlx::Result<()> {
    Ok(())
}

removed!("tests-docs.moved_positions");

#[tokio::test]
async fn a_handler_starts_after_its_positions_have_moved_to_a_new_consumer() {
    const OLD: &str = "tests-docs.moved_positions";
    let db = Fixture::new().await;
    deployed_before(&db, OLD, None, &["moved.positions"]).await;
    run(&db.app, Claim::in_sequence(OLD, 7, 2).unwrap()).await.unwrap();

    db.execute(&format!(
        "UPDATE processed_messages_positions SET consumer = 'moved.positions' WHERE consumer = '{OLD}'"
    ))
    .await;
    migrate(&db.app).await.unwrap();
    assert_eq!(moved_positions(&db.app, 7, 2).await.unwrap(), Outcome::Stale);
}
