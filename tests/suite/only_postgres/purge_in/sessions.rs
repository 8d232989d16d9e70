//! `purge_in` leaves nothing on a session, where the next user of the connection would find it.

use std::cell::Cell;

use futures_util::future::join_all;
use idempotent_runtime::{Outcome, join, purge_in};
use servers::Server;
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, Executor as _, PgPool, Row as _};

use super::{add_tenant, claims, on_delete};
use crate::suite::harness::{World, claim, deliver_to, drop_after, record};

/// Returns a pool of one connection, with a path that a reset would lose.
fn one_session(world: &World) -> PgPool {
    let options = PgPoolOptions::new().max_connections(1).after_connect(|connection, _| {
        Box::pin(async move { connection.execute("SET search_path = own, public").await.map(drop) })
    });
    options.connect_lazy(world.database.direct_url()).unwrap()
}

/// Returns the settings that the session has changed, and whether it has a transaction open.
async fn session_state(pool: &PgPool) -> (String, bool) {
    let sql = "
        SELECT string_agg(name || '=' || setting, ' ' ORDER BY name), now() <> statement_timestamp()
        FROM pg_settings WHERE setting <> reset_val AND name <> 'application_name'";
    let row = pool.fetch_one(sql).await.unwrap();
    (row.get(0), row.get(1))
}

#[tokio::test]
async fn settings_are_unchanged_after_success_and_errors() {
    let world = World::new().await;
    add_tenant(&world, "other", 700).await;
    add_tenant(&world, "tenant", 700).await;
    on_delete(&world, "IF OLD.key = 'old1' THEN RAISE 'in the second batch'; END IF").await;
    let pool = one_session(&world);
    let before = session_state(&pool).await;

    for (schema, purged) in [("other", Some(700)), ("missing", None), ("tenant", None)] {
        assert_eq!(purge_in(&pool, schema).await.ok(), purged, "{schema}");
        assert_eq!(session_state(&pool).await, before, "{schema}");
    }
    assert_eq!(claims(&world, "tenant").await, 201);
}

#[tokio::test]
async fn settings_are_unchanged_after_a_cancellation_at_any_poll() {
    let world = World::new().await;
    add_tenant(&world, "public", 3).await;
    let pool = one_session(&world);
    let before = session_state(&pool).await;

    for polls in 1.. {
        let schema = format!("tenant_{polls}");
        add_tenant(&world, &schema, 700).await;
        let result = drop_after(polls, purge_in(&pool, &schema)).await;
        assert_eq!(session_state(&pool).await, before, "after {polls} polls");

        purge_in(&pool, &schema).await.unwrap();
        assert_eq!((claims(&world, &schema).await, claims(&world, "public").await), (1, 4));
        if let Some(result) = result {
            assert_eq!(result.unwrap(), 700);
            break;
        }
    }
}

/// Delivers a message whose effect names its tenant. The tenant `public` relies on the default path.
async fn deliver_for(pool: &PgPool, tenant: &str, key: &str) -> sqlx::Result<Outcome<()>> {
    if tenant == "public" {
        return deliver_to(pool, key, async |tx| record(tx, tenant).await).await;
    }
    let mut tx = pool.begin().await?;
    tx.execute(AssertSqlSafe(format!("SET LOCAL search_path = {tenant}"))).await?;
    let outcome = join(&mut tx, &claim(key), async |tx| record(tx, tenant).await).await?;
    tx.commit().await?;
    Ok(outcome)
}

#[tokio::test]
async fn purges_behind_a_pooler_keep_busy_tenants_apart() {
    const TENANTS: [&str; 3] = ["a", "b", "public"];
    const WORKERS_PER_TENANT: i64 = 5;

    let world = World::new().await;
    for tenant in TENANTS {
        add_tenant(&world, tenant, 5000).await;
        world.run(&format!("CREATE TABLE IF NOT EXISTS {tenant}.effects (LIKE effects)")).await;
    }
    let bouncer = Server::pgbouncer_with(&world.database, 4).await;
    let pool = PgPoolOptions::new().max_connections(20).connect(bouncer.url()).await.unwrap();

    // Each round delivers new messages, and those of the round before again.
    let deliver_round = async |round: i64| {
        let workers = TENANTS.iter().flat_map(|tenant| (0..WORKERS_PER_TENANT).map(move |worker| (tenant, worker)));
        let deliveries = workers.map(async |(tenant, worker)| {
            let send = async |round| deliver_for(&pool, tenant, &format!("{tenant}-{worker}-{round}")).await.unwrap();
            assert!(send(round).await.is_processed(), "{tenant} lost a message");
            assert!(send((round - 1).max(1)).await.is_duplicate(), "{tenant} repeated a message");
        });
        join_all(deliveries).await;
    };
    let mut rounds = 1;
    deliver_round(rounds).await;
    let purged = Cell::new(None);
    let purging = async { purged.set(Some(tokio::try_join!(purge_in(&pool, "a"), purge_in(&pool, "b")).unwrap())) };
    let traffic = async {
        while purged.get().is_none() {
            rounds += 1;
            deliver_round(rounds).await;
        }
    };
    tokio::join!(purging, traffic);
    rounds += 1;
    deliver_round(rounds).await;

    assert_eq!(purged.get(), Some((5000, 5000)));
    let messages = rounds * WORKERS_PER_TENANT;
    for (tenant, expired) in [("a", 0), ("b", 0), ("public", 5000)] {
        let count = async |rows: &str| world.number(&format!("SELECT count(*) FROM {tenant}.{rows}")).await;
        assert_eq!(count("effects").await, messages, "{tenant}");
        assert_eq!(count(&format!("effects WHERE id <> '{tenant}'")).await, 0, "{tenant}");
        assert_eq!(count("processed_messages WHERE expires_at > now()").await, messages + 1, "{tenant}");
        assert_eq!(count("processed_messages WHERE expires_at < now()").await, expired, "{tenant}");
    }
}
