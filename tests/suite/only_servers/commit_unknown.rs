//! A lost reply to COMMIT returns `CommitUnknown`, which a redelivery resolves.

use std::assert_matches;

use idempotent_runtime::{Claim, Disposition, Error};
use servers::{Cut, FrozenClock, Proxy};
use sqlx::pool::PoolOptions;
use tokio::time::resume;

use crate::Db;
use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::results::labels;
use crate::suite::harness::wrappers::{assert_classified, is_aborted_connection, reported_cause};
use crate::suite::harness::{World, deliver_to, record};

#[tokio::test]
async fn redelivery_resolves_a_lost_commit_reply() {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
    for (cut, committed) in [(Cut::Before("COMMIT"), false), (Cut::After("COMMIT"), true)] {
        let key = committed.to_string();
        let deliver = || deliver_to(&pool, &key, async |tx| record(tx, "m").await);
        proxy.cut(cut);
        let error = deliver().await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::CommitUnknown { .. }), "{key}: {error}");
        assert_eq!(Disposition::of(&error), Disposition::Retry);
        assert_eq!(deliver().await.unwrap().is_duplicate(), committed);
    }
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}

#[tokio::test]
async fn a_lost_commit_reply_is_an_io_error_that_is_found_in_any_wrapper() {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
    assert_classified(true, 503, async || {
        proxy.cut(Cut::Before("COMMIT"));
        let error = deliver_to(&pool, "m", async |tx| record(tx, "m").await).await.unwrap_err();
        assert!(is_aborted_connection(&error), "{error:?}");
        assert_matches!(Error::find(&error), Some(Error::CommitUnknown { .. }), "{error}");
        error
    })
    .await;
}

#[tokio::test]
async fn a_cut_connection_is_reported_as_the_cause() {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
    proxy.cut(Cut::After("COMMIT"));
    let cause = reported_cause(deliver_to(&pool, "m", async |tx| record(tx, "m").await)).await;
    assert!(cause.starts_with("error communicating with database"), "{cause}");
}

/// The messages of a shared commit have no results of their own, so that is an outage.
#[tokio::test]
async fn a_lost_reply_fails_the_whole_batch_only_if_the_commit_was_shared() {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::<Db>::new().max_connections(1).connect(proxy.url()).await.unwrap();
    let send = async |keys: &[&str]| {
        let claims = keys.iter().map(|key| Claim::new("tests", key));
        let batch = deliver_batch(&pool, claims, async |tx, _| {
            proxy.cut(Cut::After("COMMIT"));
            record(tx, "m").await
        });
        Box::pin(batch).await
    };

    assert_eq!(labels(&send(&["alone"]).await.unwrap()), ["CommitUnknown"]);
    let _clock = FrozenClock::start();
    let error = send(&["a", "b"]).await.unwrap_err();
    resume();
    assert!(is_aborted_connection(&error), "{error:?}");
    assert_matches!(Error::find(&error), Some(Error::CommitUnknown { .. }), "{error}");

    assert_eq!(labels(&send(&["alone", "a", "b"]).await.unwrap()), ["duplicate"; 3]);
    assert_eq!(world.effects().await, 3);
}
