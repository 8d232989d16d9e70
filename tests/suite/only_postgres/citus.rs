//! Citus, with the library's tables and the application's table distributed by tenant.

use std::assert_matches;
use std::time::Duration;

use idempotent_runtime::{Error, Outcome, deliver, idempotent, migrate, position_of, purge, purge_in};
use sqlx::PgTransaction;
use tokio::time::timeout;

use super::purge_in::{add_tenant, claims};
use crate::suite::harness::batches::each_result;
use crate::suite::harness::{World, beginning_with, claim};

const TENANTS: i64 = 12;

#[derive(Clone, Copy)]
struct Credit {
    tenant: i64,
    id: i64,
}

#[idempotent(
    key = "{event.id}",
    sender = "{event.tenant}",
    sequence(entity = "{event.tenant}", number = "event.id", ties = "skip"),
    replay,
    batch(name = "credit_tenants", over = "event")
)]
async fn credit_tenant(tx: &mut PgTransaction<'_>, event: &Credit) -> sqlx::Result<i64> {
    let insert = sqlx::query_scalar("INSERT INTO credits VALUES ($1, $2) RETURNING id");
    insert.bind(event.tenant.to_string()).bind(event.id).fetch_one(&mut **tx).await
}

async fn world_with_credits() -> World {
    let world = World::new().await;
    world.run(r#"CREATE TABLE credits (tenant text COLLATE "C", id bigint CHECK (id < 100))"#).await;
    world.run("SELECT create_distributed_table('credits', 'tenant', colocate_with => 'processed_messages')").await;
    world
}

/// Reads the shards directly, and returns the tenants that each worker holds in the rows that match `filter`.
async fn tenants_by_worker(world: &World, table: &str, column: &str, filter: &str) -> Vec<(String, Vec<String>)> {
    let sql = "SELECT nodename || ':' || nodeport, array_agg(DISTINCT tenant ORDER BY tenant) \
        FROM run_command_on_placements($1::regclass, $2), unnest(string_to_array(result, ',')) AS tenant \
        WHERE success GROUP BY 1 ORDER BY 1";
    let command = format!("SELECT string_agg({column}, ',') FROM %s WHERE {filter}");
    sqlx::query_as(sql).bind(table).bind(command).fetch_all(&world.pool).await.unwrap()
}

#[tokio::test]
#[ignore = "needs a Citus cluster: `tests/engines URL`"]
async fn claim_and_effect_commit_on_one_worker() {
    let world = world_with_credits().await;
    // Citus records each worker that takes part in a commit, and deletes the records in the background.
    world.run("CREATE TABLE seen AS SELECT gid FROM pg_dist_transaction").await;
    let mut most_participants = 0;
    for tenant in 0..TENANTS {
        let event = Credit { tenant, id: 1 };
        world.run("INSERT INTO seen SELECT gid FROM pg_dist_transaction").await;
        assert_eq!(credit_tenant(&world.pool, &event).await.unwrap(), Outcome::Processed(1));
        let participants = world.number("SELECT count(*) FROM pg_dist_transaction WHERE gid NOT IN (TABLE seen)").await;
        most_participants = most_participants.max(participants);
        assert_eq!(credit_tenant(&world.pool, &event).await.unwrap(), Outcome::Replayed(1));
    }
    assert_eq!(most_participants, 1);

    let effects = tenants_by_worker(&world, "credits", "tenant", "true").await;
    assert!(effects.len() > 1, "all tenants are on one worker: {effects:?}");
    for table in ["processed_messages", "processed_messages_positions"] {
        assert_eq!(tenants_by_worker(&world, table, "sender", "consumer <> ''").await, effects, "{table}");
    }
    assert_eq!(world.number("SELECT count(*) FROM credits WHERE id = 1").await, TENANTS);
}

#[tokio::test]
#[ignore = "needs a Citus cluster: `tests/engines URL`"]
async fn batch_and_purge_span_workers() {
    let world = world_with_credits().await;
    migrate(&world.pool).await.unwrap();
    let mut events = (0..TENANTS).map(|tenant| Credit { tenant, id: 1 }).collect::<Vec<_>>();
    events[5].id = 100;
    for expected in [Outcome::Processed(1), Outcome::Replayed(1)] {
        let mut results = each_result(credit_tenants(&world.pool, &events).await).unwrap();
        assert!(results.remove(5).unwrap_err().as_database_error().unwrap().is_check_violation());
        for result in results {
            assert_eq!(result.unwrap(), expected);
        }
    }
    assert_eq!(world.number("SELECT count(*) FROM credits").await, TENANTS - 1);
    assert_eq!(position_of(&world.pool, "tests.credit_tenant", "4", "4").await.unwrap(), Some(1));
    assert_eq!(position_of(&world.pool, "tests.credit_tenant", "5", "5").await.unwrap(), None);

    world.run("UPDATE processed_messages SET expires_at = '2001-01-01' WHERE sender <> '0'").await;
    assert_eq!(purge(&world.pool).await.unwrap(), 10);
    assert_eq!(world.claims().await, 1);
}

#[tokio::test]
#[ignore = "needs a Citus cluster: `tests/engines URL`"]
async fn purge_in_spans_workers_with_and_without_set_propagation() {
    for setting in ["SET citus.propagate_set_commands = none", "SET citus.propagate_set_commands = local"] {
        let world = World::with(beginning_with(setting)).await;
        add_tenant(&world, "public", 3).await;
        add_tenant(&world, "Tenant A", 1200).await;
        let table = r#""Tenant A".processed_messages"#;
        world.run(&format!("UPDATE {table} SET sender = key")).await;
        world.run(&format!("SELECT create_distributed_table('{table}', 'sender', shard_count => 4)")).await;

        assert_eq!(purge_in(&world.pool, "Tenant A").await.unwrap(), 1200, "{setting}");
        assert_eq!((claims(&world, "Tenant A").await, claims(&world, "public").await), (1, 4), "{setting}");
    }
}

#[tokio::test]
#[ignore = "needs a Citus cluster: `tests/engines URL`"]
async fn waits_are_bounded_with_and_without_set_propagation() {
    for setting in ["SET citus.propagate_set_commands = none", "SET citus.propagate_set_commands = local"] {
        let world = World::with(beginning_with(setting)).await;
        let held = claim("held").sender("a").sequence("ledger", 1);
        let same_entity = claim("next").sender("a").sequence("ledger", 2);
        let holder = deliver(&world.pool, &held, async |tx| {
            let restored: String = sqlx::query_scalar("SHOW statement_timeout").fetch_one(&mut **tx).await?;
            assert_eq!(restored, "0");
            for (claim, wait) in [(&held, 0), (&held, 200), (&same_entity, 0), (&same_entity, 200)] {
                let claim = claim.clone().wait(Duration::from_millis(wait));
                let delivery = deliver(&world.pool, &claim, async |_| sqlx::Result::<()>::Ok(()));
                let error = timeout(Duration::from_secs(30), delivery).await.expect(setting).unwrap_err();
                assert_matches!(Error::find(&error), Some(Error::InProgress { .. }), "{setting}: {error}");
            }
            sqlx::Result::<()>::Ok(())
        });
        assert!(holder.await.unwrap().is_processed());
    }
}
