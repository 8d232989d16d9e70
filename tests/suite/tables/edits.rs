//! `migrate` records each handler's definition, and refuses another one with the same `revision`.
//!
//! The manual's tests run each kind of edit with real programs.

use std::assert_matches;

use idempotent_runtime::{Claim, Error, Outcome, idempotent, migrate, testing};
use servers::log;
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::{World, beginning_with, record};

const NAME: &str = "tests.revised";

#[idempotent(consumer = "tests.revised", key = "{id}", revision = 2)]
async fn revised(tx: &mut Transaction<'_, Db>, id: &str, #[claim] claim: &Claim) -> sqlx::Result<String> {
    record(tx, id).await.map(|()| claim.idempotency_key("charge"))
}

/// Edits the record of [`NAME`] to that of an earlier release with another key.
async fn earlier_key(world: &World, revision: i64) {
    // The digest of the shape `{}`.
    let set = format!("sender = replace(sender, '/44136fa3/', '/00000000/'), token = {revision}");
    world.run(&format!("UPDATE processed_messages_positions SET {set} WHERE entity = '{NAME}'")).await;
}

#[track_caller]
fn assert_is_refused(migrated: sqlx::Result<()>) {
    let error = migrated.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
    let text = format!("{error:?}");
    assert!(text.contains("in `key`") && text.contains("`revision = 3` in the attribute of `tests.revised`"), "{text}");
}

#[tokio::test]
async fn a_revision_is_no_part_of_what_a_delivery_stores_or_passes_on() {
    let world = World::new().await;
    let key = Claim::new(NAME, "evt_1").unwrap().idempotency_key("charge");
    assert_eq!(revised(&world.pool, "evt_1").await.unwrap(), Outcome::Processed(key));
    assert_eq!(testing::stored(&world.pool).await.unwrap(), "claim consumer=tests.revised key=evt_1\n");
    assert!(
        idempotent_runtime::catalog().to_string().contains("| tests.revised |  | {id} |  |  | kept | revision = 2 |")
    );
}

#[tokio::test]
async fn only_a_record_of_the_same_revision_is_compared() {
    for revision in [1, 3] {
        let world = World::new().await;
        earlier_key(&world, revision).await;
        migrate(&world.pool).await.unwrap();
    }
    let world = World::new().await;
    earlier_key(&world, 2).await;
    assert_is_refused(migrate(&world.pool).await);
}

#[tokio::test]
async fn a_read_only_session_starts_after_a_confirmed_edit_and_refuses_another() {
    let world = World::new().await;
    let standby = beginning_with(crate::READ_ONLY).connect(world.database.url()).await.unwrap();
    earlier_key(&world, 1).await;
    log::start();
    migrate(&standby).await.unwrap();
    assert!(log::has_line(&["WARN", "cannot record the handlers' names"]), "{}", log::text());

    earlier_key(&world, 2).await;
    assert_is_refused(migrate(&standby).await);
}
