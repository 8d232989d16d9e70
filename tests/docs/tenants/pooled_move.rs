//! The steps of "Move a tenant to its own schema", for a login that has already connected through PgBouncer.

use std::ops::Range;

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, deliver, migrate_in};
use servers::{Server, eventually, psql};
use sqlx::PgPool;
use url::Url;

use crate::harness::fixture::{Fixture, copy_to_billing};

/// Starts the service, delivers the messages, and stops it. Returns how many ran.
async fn serve(bouncer: &Server, ids: Range<i64>) -> usize {
    let pool = PgPool::connect(bouncer.url()).await.unwrap();
    let deliver_one =
        async |id| deliver(&pool, &Claim::new("billing.credit", id)?, async |_| Ok::<_, sqlx::Error>(())).await;
    let outcomes = try_join_all(ids.map(deliver_one)).await.unwrap();
    // PgBouncer closes a server connection whose client leaves in a transaction, which would do the work of `RECONNECT`.
    eventually("the pool is idle", async || u32::try_from(pool.num_idle()) == Ok(pool.size())).await;
    pool.close().await;
    outcomes.iter().filter(|outcome| outcome.is_processed()).count()
}

fn reconnect(bouncer: &Server) {
    let console = Url::parse(bouncer.url()).unwrap().join("pgbouncer").unwrap();
    assert_eq!(psql(console.as_str(), "RECONNECT"), "");
}

#[tokio::test]
async fn new_messages_run_again_later_unless_the_pooler_reconnects_before_the_start() {
    for (reconnects, repeats) in [(true, 0), (false, 100)] {
        let db = Fixture::new().await;
        let bouncer = Server::pgbouncer_with(&db.database, 1).await;
        assert_eq!(serve(&bouncer, 0..20).await, 20);

        migrate_in(&db.owner, "billing").await.unwrap();
        db.execute(&copy_to_billing("billing.credit")).await;
        db.execute("ALTER ROLE CURRENT_USER SET search_path = billing, public").await;
        if reconnects {
            reconnect(&bouncer);
        }
        assert_eq!(serve(&bouncer, 0..120).await, 100);

        // Sooner or later, PgBouncer replaces its server connections by itself.
        reconnect(&bouncer);
        assert_eq!(serve(&bouncer, 0..120).await, repeats, "reconnects: {reconnects}");
    }
}
