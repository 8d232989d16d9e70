//! A claim that keeps failing with a serialization failure.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use idempotent_runtime::deliver;

use super::altered_tables::world_with_claims;
use crate::suite::harness::{claim, record, slow_attempts};

#[tokio::test]
async fn a_conflict_is_retried_without_a_wait_and_for_all_of_a_long_one() {
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);
    let world = world_with_claims("").await;
    let trigger = "
        CREATE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE serialization_failure; END $$;
        CREATE TRIGGER conflict BEFORE INSERT ON processed_messages FOR EACH ROW EXECUTE FUNCTION conflict()";
    world.run(trigger).await;
    let pool = slow_attempts(&ATTEMPTS).max_connections(1).connect_lazy(world.database.url()).unwrap();

    // The attempts are ten seconds apart.
    for (wait, attempts) in [(0, 2), (29, 4)] {
        let claim = claim("m").wait(Duration::from_secs(wait));
        let error = deliver(&pool, &claim, async |tx| record(tx, "m").await).await.unwrap_err();
        assert_eq!(error.as_database_error().unwrap().code().unwrap(), "40001");
        assert_eq!(ATTEMPTS.swap(0, Ordering::Relaxed), attempts, "with a wait of {wait} s");
    }
}
