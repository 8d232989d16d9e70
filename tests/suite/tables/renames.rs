//! `migrate` warns if a handler with a default name has no rows, while its package has rows that no handler uses.

use idempotent_runtime::migrate;
use servers::FrozenClock;

use crate::suite::harness::World;
use crate::suite::harness::renamed_handlers::{CHOSEN, KEYED, KEYLESS, OLD, store, suspects};

#[tokio::test]
async fn only_an_unused_name_of_the_package_makes_a_handler_without_rows_suspect() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    let cases: [(&[&str], &[&str], &[&str]); _] = [
        (&[OLD], &[], &[KEYED, KEYLESS]),
        (&["other"], &["a", "b", OLD, "z"], &[KEYED, KEYLESS]),
        (&[OLD, KEYED], &[], &[KEYLESS]),
        (&[OLD], &[KEYLESS], &[KEYED]),
        (&[CHOSEN, "tests", "tests-other.name", "other.tests.name"], &[], &[]),
    ];
    for (claims, positions, expected) in cases {
        store(&world, claims, positions).await;
        assert_eq!(suspects(migrate(&world.pool)).await, expected, "{claims:?}, {positions:?}");
    }
}

#[tokio::test]
async fn the_sample_is_the_thousand_claims_at_each_end() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    for (index, is_sampled) in [(999, true), (1000, false), (1001, true)] {
        let mut claims = vec!["other"; 2001];
        claims[index] = OLD;
        store(&world, &claims, &[]).await;
        assert_eq!(suspects(migrate(&world.pool)).await.contains(&KEYED), is_sampled, "{index}");
    }
}
