//! Without `join`, a cancelled call releases its locks as soon as a hand-written transaction would, and harms no other query.

use std::future::pending;
use std::thread;

use futures_util::FutureExt as _;
use idempotent_runtime::{deliver_batch, deliver_each};
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Connection as _, Database as _, Executor as _, Pool};
use tokio::runtime::Builder;
use tokio::sync::Notify;
use tokio::task::yield_now;

use crate::Db;
use crate::suite::harness::{Tx, World, claim, deliver_to, drop_after, random, record};

#[derive(Clone, Copy, Debug)]
enum Form {
    Single,
    Batch,
    Each,
}

const FORMS: [Form; 3] = [Form::Single, Form::Batch, Form::Each];

impl Form {
    /// Delivers the first key or both, with one effect for each, and runs `then` after each effect.
    async fn deliver(self, pool: &Pool<Db>, keys: [&str; 2], then: impl AsyncFn(&mut Tx<'_>) -> sqlx::Result<()>) {
        let body = async |tx: &mut Tx<'_>, key: &str| {
            record(tx, key).await?;
            then(tx).await
        };
        match self {
            Self::Single => {
                deliver_to(pool, keys[0], async |tx| body(tx, keys[0]).await).await.unwrap();
            }
            Self::Batch => {
                let claims = keys.map(|key| Ok(claim(key)));
                deliver_batch(pool, claims, async |tx, index| body(tx, keys[index]).await).await.unwrap();
            }
            Self::Each => {
                let messages = keys.map(|key| (claim(key), key)).into();
                let all = async |tx: &mut Tx<'_>, new: Vec<&str>| {
                    for key in new {
                        body(tx, key).await?;
                    }
                    Ok::<_, sqlx::Error>(())
                };
                deliver_each(pool, messages, all).await.unwrap();
            }
        }
    }
}

/// Cancels a call while the server runs its query, and leaves the runtime standing before the reply.
async fn cancel_in_a_query(pool: &Pool<Db>, form: Form) {
    let is_in_query = Notify::new();
    let slow_query = async |tx: &mut Tx<'_>| {
        let sql = match Db::NAME {
            "PostgreSQL" => "SELECT pg_sleep(0.5)",
            "MySQL" => "SELECT sleep(0.5)",
            _ => "SELECT 1",
        };
        tx.execute(sql).now_or_never();
        is_in_query.notify_one();
        pending().await
    };
    tokio::select! {
        () = Box::pin(form.deliver(pool, ["a", "b"], slow_query)) => unreachable!(),
        () = is_in_query.notified() => {}
    }
    // On a server, sqlx too needs one turn of a task to send a rollback.
    if Db::NAME != "SQLite" {
        yield_now().await;
    }
}

#[tokio::test]
async fn a_call_that_is_cancelled_just_before_its_runtime_stops_blocks_no_redelivery() {
    for form in FORMS {
        let world = World::new().await;
        let frozen = || {
            let runtime = Builder::new_current_thread().enable_all().build().unwrap();
            let pool = runtime.block_on(async { PoolOptions::new().connect(world.database.url()).await.unwrap() });
            runtime.block_on(cancel_in_a_query(&pool, form));
            (runtime, pool)
        };
        let (runtime, _pool) = thread::scope(|scope| scope.spawn(frozen).join().unwrap());
        let redeliveries = [world.deliver("a").await, world.deliver("b").await];
        runtime.shutdown_background();
        assert!(redeliveries.iter().flatten().count() == 2, "{form:?}: {redeliveries:?}");
        assert_eq!((world.effect_ids().await, world.claims().await), (vec!["a".into(), "b".into()], 2), "{form:?}");
    }
}

#[tokio::test]
async fn random_cancellations_give_no_other_query_a_wrong_reply_or_an_error() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let mut random = random();
    let nested_query = async |tx: &mut Tx<'_>| {
        let mut nested = tx.begin().await?;
        sqlx::query("SELECT count(*) FROM effects").execute(&mut *nested).await?;
        nested.commit().await
    };
    for round in 0..200_i64 {
        let keys = [format!("a{round}"), format!("b{round}")];
        let call = FORMS[random.usize(..FORMS.len())].deliver(&world.pool, [&keys[0], &keys[1]], nested_query);
        drop_after(random.usize(1..40), Box::pin(call)).await;

        let sql = AssertSqlSafe(format!("SELECT count(*) + {round} FROM effects WHERE id = 'none'"));
        let mut transaction = world.pool.begin().await.unwrap();
        assert_eq!(sqlx::query_scalar::<_, i64>(sql).fetch_one(&mut *transaction).await.unwrap(), round);
        transaction.commit().await.unwrap();
    }
    world.assert_pool_is_healthy("after the cancellations").await;
    assert_eq!(world.effects().await, world.claims().await);
}
