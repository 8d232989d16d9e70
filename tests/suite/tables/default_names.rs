//! This program has default names, so it delivers nothing until `migrate` has succeeded in its process.

use std::{assert_matches, slice};

use idempotent_runtime::{Disposition, Error, migrate, needs_repair};
use sqlx::{Executor as _, Pool};

use crate::Db;
use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::paths::Path;
use crate::suite::harness::renamed_handlers::{KEYED, OLD, earlier_version};
use crate::suite::harness::{Tx, World, claim, parents_url, record};

/// Delivers a message of its own on each path, and returns the errors.
async fn deliver_on_each_path(pool: &Pool<Db>) -> Vec<sqlx::Error> {
    let mut errors = Vec::new();
    for path in Path::ALL {
        let claim = claim("m").sender(format!("{path:?}"));
        let body = async |tx: &mut Tx<'_>, _| record(tx, "m").await;
        let results = Box::pin(path.results(pool, slice::from_ref(&claim), body)).await;
        errors.extend(results.and_then(|mut results| results.remove(0)).err());
    }
    errors
}

async fn assert_delivers_nothing(pool: &Pool<Db>) {
    let errors = deliver_on_each_path(pool).await;
    assert_eq!(errors.len(), Path::ALL.len());
    for error in errors {
        assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
        assert_eq!((Disposition::of(&error), needs_repair(&error)), (Disposition::Retry, false));
    }
    // As for missing tables, a batch fails as a whole, so that no message is blamed.
    let result = deliver_batch(pool, ["a", "b"].map(|key| Ok(claim(key))), async |tx, _| record(tx, "m").await).await;
    assert_matches!(Error::find(&result.unwrap_err()), Some(Error::NotMigrated { .. }));
}

#[tokio::test]
async fn every_claim_is_retried_until_migrate_has_succeeded_in_the_process() {
    const TEST: &str =
        "suite::tables::default_names::every_claim_is_retried_until_migrate_has_succeeded_in_the_process";
    let Some(url) = parents_url() else {
        let world = World::new().await;
        earlier_version(&world, &[KEYED], &[OLD]).await;
        assert!(world.process(TEST).wait().await.unwrap().success());
        return assert_eq!((world.effects().await, world.claims().await), (8, 8));
    };
    let pool = Pool::<Db>::connect(&url).await.unwrap();
    assert_delivers_nothing(&pool).await;

    // The records make a handler look renamed.
    migrate(&pool).await.unwrap_err();
    assert_delivers_nothing(&pool).await;

    pool.execute("DELETE FROM processed_messages_positions WHERE consumer = '' AND sender = 'earlier'").await.unwrap();
    migrate(&pool).await.unwrap();
    assert_matches!(&deliver_on_each_path(&pool).await[..], []);
}
