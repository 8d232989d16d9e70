//! The upgrade step for a tenant's `search_path` that has stayed on PgBouncer's server connection.

use std::ops::Range;

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, deliver, migrate_in, purge_in};
use servers::{Server, psql};
use sqlx::{Executor as _, PgPool};
use url::Url;

use crate::fixture::{Fixture, recipe};

/// Delivers messages of the tenant that uses the default path, and returns how many ran.
async fn serve(pool: &PgPool, ids: Range<i64>) -> usize {
    let deliveries =
        ids.map(async |id| deliver(pool, &Claim::new("billing.credit", id)?, async |_| Ok::<_, sqlx::Error>(())).await);
    try_join_all(deliveries).await.unwrap().iter().filter(|outcome| outcome.is_processed()).count()
}

#[tokio::test]
async fn no_message_runs_again_only_after_both_the_reconnect_and_the_merge() {
    let merge = recipe("operating", "New tables hide the old ones", 2);
    let merge =
        merge.replace("public.processed", "tenant_a.processed").replace("billing.processed", "public.processed");

    for (reconnects, merges, repeats) in [(true, true, 0), (false, true, 10), (true, false, 5)] {
        let db = Fixture::new().await;
        migrate_in(&db.owner, "tenant_a").await.unwrap();
        let bouncer = Server::pgbouncer_with(&db.database, 1).await;
        // The pool stays open, because closing it just after a delivery can make PgBouncer reconnect too.
        let pool = PgPool::connect(bouncer.url()).await.unwrap();
        assert_eq!(serve(&pool, 0..10).await, 10);
        pool.execute("SET search_path = tenant_a").await.unwrap();
        assert_eq!(serve(&pool, 10..15).await, 5);

        if reconnects {
            let console = Url::parse(bouncer.url()).unwrap().join("pgbouncer").unwrap();
            assert_eq!(psql(console.as_str(), "RECONNECT"), "");
        }
        if merges {
            db.execute(&merge).await;
        }
        purge_in(&pool, "tenant_a").await.unwrap();
        assert_eq!(serve(&pool, 0..15).await, repeats, "reconnects: {reconnects}, merges: {merges}");
    }
}
