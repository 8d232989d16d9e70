//! `isolation`: the level at which a body runs. On SQLite, that is always serializable.

use std::assert_matches;

use idempotent_runtime::Isolation::{self, ReadCommitted, RepeatableRead, Serializable};
use idempotent_runtime::{Claim, deliver_each, idempotent, join_each};
use servers::FrozenClock;
use sqlx::{Database as _, Transaction};

use crate::Db;
use crate::suite::harness::batches::{deliver_batch, each_result};
use crate::suite::harness::{Tx, World, beginning_with, claim};

const COMMITTED: &str = "read committed";
const REPEATABLE: &str = "repeatable read";
const SERIALIZABLE: &str = "serializable";

/// Creates a database whose connections default to `level`.
async fn world_at(level: &str) -> World {
    let setting = match Db::NAME {
        "PostgreSQL" => format!("SET default_transaction_isolation = '{level}'"),
        "MySQL" => format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}"),
        _ => return World::new().await,
    };
    let world = World::with(beginning_with(setting.leak()).max_connections(1)).await;
    world.run("CREATE TABLE counters (id int PRIMARY KEY, total int); INSERT INTO counters VALUES (1, 0)").await;
    world
}

async fn level_of(tx: &mut Tx<'_>, world: &World) -> sqlx::Result<String> {
    let sql = match Db::NAME {
        "PostgreSQL" => "SELECT current_setting('transaction_isolation')",
        "MySQL" => return innodb_level_of(tx, world).await.map(str::to_owned),
        _ => "SELECT iif(read_uncommitted, 'read uncommitted', 'serializable') FROM pragma_read_uncommitted",
    };
    sqlx::query_scalar(sql).fetch_one(&mut **tx).await
}

/// No variable holds the level of one transaction, so this tells it from what a plain read locks and sees.
async fn innodb_level_of(tx: &mut Tx<'_>, world: &World) -> sqlx::Result<&'static str> {
    let read = || sqlx::query_scalar::<_, i32>("SELECT total FROM counters");
    let before = read().fetch_one(&mut **tx).await?;
    if world.number("SELECT count(total) FROM counters FOR UPDATE SKIP LOCKED").await == 0 {
        return Ok(SERIALIZABLE);
    }
    world.run("START TRANSACTION; UPDATE counters SET total = total + 1").await;
    assert_eq!(read().fetch_one(&mut **tx).await?, before, "the body has read an uncommitted write");
    world.run("COMMIT").await;
    Ok(if read().fetch_one(&mut **tx).await? == before { REPEATABLE } else { COMMITTED })
}

#[track_caller]
fn assert_level(level: Option<&str>, on_a_server: &str, context: &str) {
    let expected = if Db::NAME == "SQLite" { SERIALIZABLE } else { on_a_server };
    assert_eq!(level, Some(expected), "{context}");
}

fn claims(levels: &[Option<Isolation>]) -> impl Iterator<Item = Claim> {
    levels.iter().map(|level| {
        let claim = claim(&fastrand::u64(..).to_string());
        if let Some(level) = *level { claim.isolation(level) } else { claim }
    })
}

fn messages(levels: &[Option<Isolation>]) -> Vec<(Claim, ())> {
    claims(levels).map(|claim| (claim, ())).collect()
}

#[idempotent(key = "{id}")]
async fn at_default_level(tx: &mut Transaction<'_, Db>, world: &World, id: u8) -> sqlx::Result<String> {
    level_of(tx, world).await
}

#[idempotent(key = "{id}", isolation = "read committed", batch(name = "all_at_read_committed", over = "id"))]
async fn at_read_committed(tx: &mut Transaction<'_, Db>, world: &World, id: u8) -> sqlx::Result<String> {
    level_of(tx, world).await
}

#[idempotent(key = "{id}", isolation = "repeatable read")]
async fn at_repeatable_read(tx: &mut Transaction<'_, Db>, world: &World, id: u8) -> sqlx::Result<String> {
    level_of(tx, world).await
}

#[idempotent(key = "{id}", isolation = "serializable")]
async fn at_serializable(tx: &mut Transaction<'_, Db>, world: &World, id: u8) -> sqlx::Result<String> {
    level_of(tx, world).await
}

#[tokio::test]
async fn the_attributes_level_replaces_the_connections_for_one_call() {
    for default in [COMMITTED, REPEATABLE, SERIALIZABLE] {
        let world = world_at(default).await;
        let pool = &world.pool;
        for (result, expected) in [
            (at_read_committed(pool, &world, 1).await, COMMITTED),
            (each_result(all_at_read_committed(pool, &world, &[2, 3]).await).unwrap().remove(1), COMMITTED),
            (at_repeatable_read(pool, &world, 1).await, REPEATABLE),
            (at_serializable(pool, &world, 1).await, SERIALIZABLE),
            (at_default_level(pool, &world, 1).await, default),
        ] {
            assert_level(result.unwrap().value().as_deref(), expected, default);
        }
    }
}

#[tokio::test]
async fn each_takes_the_strictest_level_that_a_message_sets() {
    let world = world_at(REPEATABLE).await;
    for (levels, expected) in [
        ([None, None, None], REPEATABLE),
        ([None, Some(ReadCommitted), None], COMMITTED),
        ([Some(ReadCommitted), Some(RepeatableRead), Some(ReadCommitted)], REPEATABLE),
        ([Some(Serializable), Some(RepeatableRead), None], SERIALIZABLE),
        ([None, Some(ReadCommitted), Some(Serializable)], SERIALIZABLE),
    ] {
        let batch = deliver_each(&world.pool, messages(&levels), async |tx, _| level_of(tx, &world).await);
        assert_level(batch.await.unwrap().output.as_deref(), expected, &format!("{levels:?}"));
    }
}

#[tokio::test]
async fn a_batch_gives_each_message_its_own_level_unless_innodb_would_share_a_snapshot() {
    let if_shared = if Db::NAME == "MySQL" { SERIALIZABLE } else { REPEATABLE };
    let worlds = [(world_at(COMMITTED).await, COMMITTED), (world_at(REPEATABLE).await, if_shared)];
    let _clock = FrozenClock::start();
    for (world, default) in &worlds {
        let table = [
            (Some(Serializable), SERIALIZABLE),
            (Some(Serializable), SERIALIZABLE),
            (Some(ReadCommitted), COMMITTED),
            (Some(ReadCommitted), COMMITTED),
            (Some(RepeatableRead), if_shared),
            (Some(RepeatableRead), if_shared),
            (None, *default),
            (None, *default),
            (Some(RepeatableRead), REPEATABLE),
        ];
        let levels = table.map(|(level, _)| level);
        let batch = deliver_batch(&world.pool, claims(&levels).map(Ok), async |tx, _| level_of(tx, world).await);
        for (result, (level, expected)) in Box::pin(batch).await.unwrap().into_iter().zip(table) {
            assert_level(result.unwrap().value().as_deref(), expected, &format!("{level:?}"));
        }
    }
}

#[tokio::test]
async fn join_rejects_any_level_on_any_of_its_messages() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    for level in [ReadCommitted, RepeatableRead, Serializable] {
        let result = join_each(&mut tx, messages(&[None, Some(level), None]), async |_, _| Ok(())).await;
        assert_matches!(&result, Err(sqlx::Error::InvalidArgument(text)) if text.contains("isolation"));
    }
}
