//! A lost reply to COMMIT returns `CommitUnknown`, which a redelivery resolves.

use idempotent_runtime::{Disposition, Error};
use servers::{Cut, Proxy};
use sqlx::pool::PoolOptions;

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
        assert!(matches!(Error::find(&error), Some(Error::CommitUnknown { .. })), "{key}: {error}");
        assert_eq!(Disposition::of(&error), Disposition::Retry);
        assert_eq!(deliver().await.unwrap().is_duplicate(), committed);
    }
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}
