//! The number of round trips of a delivery.

use std::time::{Duration, SystemTime};

use idempotent_runtime::{Claim, Isolation, deliver, deliver_each, join, replay};
use servers::Proxy;
use sqlx::Pool;
use sqlx::pool::PoolOptions;
use tokio::time::sleep;

use crate::Db;
use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::{WEEK, World, claim};

const OK: sqlx::Result<()> = Ok(());

/// Counts the round trips of a call, including the pool's pings. Two earlier calls prepare its statements.
async fn count(world: &World, call: impl AsyncFn(&Pool<Db>, i64)) -> usize {
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
    for round in 0..3 {
        proxy.reset();
        call(&pool, round).await;
        while pool.num_idle() == 0 {
            sleep(Duration::from_millis(1)).await;
        }
    }
    proxy.round_trips()
}

async fn count_single(world: &World, claim: impl Fn(i64) -> Claim) -> usize {
    count(world, async |pool, round| {
        deliver(pool, &claim(round), async |_| OK).await.unwrap();
    })
    .await
}

async fn count_each(world: &World, size: i64, claim: impl Fn(i64, i64) -> Claim) -> usize {
    count(world, async |pool, round| {
        let messages = (0..size).map(|index| (claim(round, index), ())).collect();
        deliver_each(pool, messages, async |_, _| OK).await.unwrap();
    })
    .await
}

fn offset(entity: &str, number: i64) -> Claim {
    Claim::in_sequence("tests", entity, number).unwrap()
}

#[tokio::test]
async fn each_kind_of_delivery_keeps_its_round_trips() {
    let world = World::new().await;
    let replayed = async |pool: &Pool<Db>, round| {
        replay(pool, &claim("replay").sender(round), async |_| OK).await.unwrap();
    };
    let counts = [
        ("new", count_single(&world, |round| claim("new").sender(round)).await),
        ("duplicate", count_single(&world, |_| claim("duplicate")).await),
        ("fingerprint", count_single(&world, |_| claim("fingerprint").fingerprint(1)).await),
        (
            "occurred_at",
            count_single(&world, |round| claim("dated").sender(round).retention(WEEK).occurred_at(SystemTime::now()))
                .await,
        ),
        ("sequence", count_single(&world, |round| offset("a", round)).await),
        ("stale", count_single(&world, |_| offset("a", 0)).await),
        ("replay", count(&world, replayed).await),
        ("each", count_each(&world, 10, |round, index| claim("each").sender((round, index))).await),
        ("offsets", count_each(&world, 10, |round, index| offset("b", 10 * round + index)).await),
    ];
    for ((kind, count), limit) in counts.into_iter().zip(limits(&world).await) {
        assert!(count <= limit, "{kind}: {count} round trips instead of {limit}");
    }
}

/// Returns this server's round trips for each kind of delivery. A synced binary log saves a duplicate one of them.
async fn limits(world: &World) -> [usize; 9] {
    if <Db as sqlx::Database>::NAME == "MySQL" {
        let is_mariadb = world.number("SELECT CAST(version() LIKE '%MariaDB%' AS SIGNED)").await == 1;
        // MySQL has no RETURNING, so it reads a batch's positions back.
        if is_mariadb { [5, 5, 5, 6, 6, 6, 6, 6, 7] } else { [5, 5, 5, 6, 6, 6, 6, 6, 8] }
    } else {
        let is_citus = world.number("SELECT count(current_setting('citus.version', true))").await == 1;
        // Citus needs two more for each statement whose wait is limited.
        if is_citus { [7, 7, 8, 7, 7, 7, 8, 7, 10] } else { [5, 5, 6, 5, 5, 5, 6, 5, 6] }
    }
}

#[tokio::test]
async fn only_a_join_in_the_applications_transaction_pays_for_the_safety_net() {
    let world = World::new().await;
    let in_application = async |pool: &Pool<Db>, round| {
        let mut tx = pool.begin().await.unwrap();
        join(&mut tx, &claim("application").sender(round), async |_| OK).await.unwrap();
        tx.commit().await.unwrap();
    };
    let in_handler = async |pool: &Pool<Db>, round| {
        let [outer, inner] = ["outer", "inner"].map(|key| claim(key).sender(round));
        Box::pin(deliver(pool, &outer, async |tx| join(tx, &inner, async |_| OK).await)).await.unwrap();
    };
    let alone = limits(&world).await[0];
    // Citus needs two more for each claim.
    let inner_join = if alone == 7 { 5 } else { 3 };
    assert!(count(&world, in_handler).await <= alone + inner_join);
    let safety_net = if <Db as sqlx::Database>::NAME == "MySQL" { 2 } else { 0 };
    assert!(count(&world, in_application).await <= alone + 2 + safety_net);
}

#[tokio::test]
async fn isolation_and_wait_add_none() {
    let world = World::new().await;
    let tuned = |round| claim("tuned").sender(round).isolation(Isolation::Serializable).wait(Duration::ZERO);
    assert_eq!(count_single(&world, tuned).await, count_single(&world, |round| claim("plain").sender(round)).await);
}

#[tokio::test]
async fn occurred_at_adds_one_to_several_messages_only_on_mysql() {
    let world = World::new().await;
    let dated = |round, index| claim("dated").sender((round, index)).retention(WEEK).occurred_at(SystemTime::now());
    let plain = |round, index| claim("plain").sender((round, index));
    let added = count_each(&world, 10, dated).await - count_each(&world, 10, plain).await;
    assert_eq!(added, usize::from(<Db as sqlx::Database>::NAME == "MySQL"));
}

#[tokio::test]
async fn sequences_take_as_many_for_a_large_batch_as_for_a_small_one() {
    let mut counts = Vec::new();
    for size in [4, 400] {
        let world = World::new().await;
        let half_stale =
            |round, index| claim(&format!("{round}/{index}")).sequence(("mixed", index), round * (index % 2));
        counts.push([
            count_each(&world, size, |_, index| offset("redelivered", index)).await,
            count_each(&world, size, |round, index| offset(&index.to_string(), round)).await,
            count_each(&world, size, half_stale).await,
        ]);
    }
    assert_eq!(counts[0], counts[1]);
}

#[tokio::test]
async fn a_batch_adds_none_for_each_message() {
    let world = World::new().await;
    let batch = async |pool: &Pool<Db>, round| {
        let claims = (0..100).map(|index| Claim::new("tests", (round, index)));
        assert!(deliver_batch(pool, claims, async |_, _| OK).await.unwrap().iter().all(Result::is_ok));
    };
    let round_trips = count(&world, batch).await;
    // Citus needs the most.
    assert!(round_trips <= 13, "{round_trips}");
}
