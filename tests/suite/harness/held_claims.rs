//! Holds claims, and times the calls that wait for them.

use std::assert_matches;
use std::fmt::Debug;
use std::time::{Duration, Instant};

use idempotent_runtime::Error;
use sqlx::{Pool, Transaction};

use crate::Db;
use crate::suite::harness::{World, claim, claim_in};

/// How late a delivery may give up on a busy machine. With a short `wait` added, it is still less than the default.
pub(crate) const SLACK: Duration = Duration::from_millis(4500);

/// Holds the claims of `keys` on another pool, as another process would.
pub(crate) async fn hold(world: &World, keys: &[&str]) -> Transaction<'static, Db> {
    let mut holder = Pool::<Db>::connect(world.database.url()).await.unwrap().begin().await.unwrap();
    for key in keys {
        assert!(claim_in(&mut holder, &claim(key)).await.unwrap());
    }
    holder
}

/// Asserts that a call returns `InProgress` soon after `wait` has passed.
pub(crate) async fn assert_gives_up_after<T: Debug>(wait: Duration, call: impl Future<Output = sqlx::Result<T>>) {
    let start = Instant::now();
    let error = call.await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::InProgress { .. }), "{error}");
    assert!((wait..wait + SLACK).contains(&start.elapsed()), "{:?} instead of {wait:?}", start.elapsed());
}
