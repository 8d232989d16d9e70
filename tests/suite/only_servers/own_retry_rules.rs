//! A service that had retry rules of its own, for sqlx's errors, before its handler was converted.

use std::assert_matches;

use futures_util::future::join_all;
use idempotent_runtime::{Disposition, Error, join};
use servers::{Cut, Proxy};
use sqlx::Pool;

use crate::Db;
use crate::suite::harness::{Tx, World, claim, deliver_to, record};

const CALLERS: usize = 16;
const MAX_ATTEMPTS: usize = 2 * CALLERS;

/// Decides whether the caller tries again.
fn own_rule(error: &sqlx::Error) -> bool {
    match error {
        sqlx::Error::Io(_) => true,
        sqlx::Error::Database(error) => error.code().as_deref() == Some("40001"),
        _ => false,
    }
}

#[derive(Clone, Copy, Debug)]
enum Handler {
    HandWritten,
    Converted,
    Joined,
}

#[derive(Debug)]
struct Call {
    attempts: usize,
    result: sqlx::Result<()>,
}

async fn attempt(pool: &Pool<Db>, handler: Handler, id: &str) -> sqlx::Result<()> {
    let body = async |tx: &mut Tx<'_>| record(tx, id).await;
    match handler {
        Handler::HandWritten => {
            let mut tx = pool.begin().await?;
            body(&mut tx).await?;
            tx.commit().await
        }
        Handler::Converted => deliver_to(pool, id, body).await.map(drop),
        Handler::Joined => {
            let mut tx = pool.begin().await?;
            join(&mut tx, &claim(id), body).await?;
            tx.commit().await
        }
    }
}

/// The service's retry loop.
async fn call(pool: &Pool<Db>, handler: Handler, id: usize) -> Call {
    let mut attempts = 1;
    loop {
        match Box::pin(attempt(pool, handler, &id.to_string())).await {
            Err(error) if own_rule(&error) && attempts < MAX_ATTEMPTS => attempts += 1,
            result => return Call { attempts, result },
        }
    }
}

/// Delivers a new message for each caller at once, and cuts every caller's first connection.
async fn assert_takes_effect_once(world: &World, handler: Handler, cut: Cut) {
    world.run("DELETE FROM effects").await;
    world.run("DELETE FROM processed_messages").await;
    let caller = async |id| {
        let proxy = Proxy::start(world.database.url()).await;
        let pool = Pool::<Db>::connect(proxy.url()).await.unwrap();
        proxy.cut(cut);
        call(&pool, handler, id).await
    };
    for call in join_all((0..CALLERS).map(caller)).await {
        // On MariaDB, retries that wait for their cut connections' claims can deadlock, and then need another attempt.
        assert_matches!(call, Call { attempts: 2.., result: Ok(()) }, "{handler:?}, {cut:?}");
    }
    let mut ids = world.effect_ids().await;
    assert_eq!(ids.len(), CALLERS, "{handler:?}, {cut:?}");
    ids.dedup();
    assert_eq!(ids.len(), CALLERS, "{handler:?}, {cut:?}");
}

#[tokio::test]
async fn the_services_rule_retries_a_cut_at_commit() {
    let world = World::new().await;
    assert_takes_effect_once(&world, Handler::HandWritten, Cut::Before("COMMIT")).await;
    for handler in [Handler::Converted, Handler::Joined] {
        assert_takes_effect_once(&world, handler, Cut::Before("COMMIT")).await;
        assert_takes_effect_once(&world, handler, Cut::After("COMMIT")).await;
    }
}

#[tokio::test]
async fn the_services_rule_retries_a_cut_during_the_body() {
    let world = World::new().await;
    for handler in [Handler::HandWritten, Handler::Converted, Handler::Joined] {
        assert_takes_effect_once(&world, handler, Cut::After("INSERT INTO effects")).await;
    }
}

#[tokio::test]
async fn missing_tables_are_left_to_a_redelivery_and_not_retried_in_the_loop() {
    let world = World::new().await;
    world.run("DROP TABLE processed_messages; DROP TABLE processed_messages_positions").await;
    for handler in [Handler::Converted, Handler::Joined] {
        for Call { attempts, result } in join_all((0..CALLERS).map(|id| call(&world.pool, handler, id))).await {
            let error = result.unwrap_err();
            assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{handler:?}: {error}");
            assert_eq!((attempts, Disposition::of(&error)), (1, Disposition::Retry), "{handler:?}: {error}");
        }
    }
    assert_eq!(world.effects().await, 0);
}
