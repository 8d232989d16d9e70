//! One pool serves a database for each tenant, and selects it with `USE`.
//!
//! A prepared statement stays with the database in which it was prepared, so tenant `a` uses each connection first.

use std::time::Duration;

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Error, Outcome, deliver, join_replay, position_of, replay, testing};
use sqlx::mysql::{MySqlConnectOptions, MySqlPoolOptions};
use sqlx::{Acquire as _, AssertSqlSafe, Executor as _, MySqlConnection, MySqlPool};

use crate::suite::harness::batches::replay_batch;
use crate::suite::harness::cancelled_join::{cancel_join, inner_claims};
use crate::suite::harness::paths::Path;
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim, claim_for, deliver_to, record};

tokio::task_local! {
    static DATABASE: String;
}

struct Tenants {
    a: World,
    b: World,
    pool: MySqlPool,
}

impl Tenants {
    async fn new(connections: u32) -> Self {
        Self::with(connections, |options| options).await
    }

    async fn with(connections: u32, configure: fn(MySqlConnectOptions) -> MySqlConnectOptions) -> Self {
        let (a, b) = (World::new().await, World::new().await);
        let pool = MySqlPoolOptions::new()
            .max_connections(connections)
            .after_connect(|connection, _| Box::pin(select_database(connection)))
            .before_acquire(|connection, _| Box::pin(async { select_database(connection).await.map(|()| true) }))
            .connect_lazy_with(configure(a.database.url().parse().unwrap()));
        Self { a, b, pool }
    }

    /// Has tenant `a` read a claim and a position, and store a value.
    async fn serve_a(&self) {
        let work = async {
            let message = claim_for("first", fastrand::u64(..));
            replay(&self.pool, &message, async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
            testing::stored(&self.pool).await.unwrap();
            position_of(&self.pool, "tests", "", "none").await.unwrap();
        };
        as_tenant(&self.a, work).await;
    }
}

async fn select_database(connection: &mut MySqlConnection) -> sqlx::Result<()> {
    connection.execute(AssertSqlSafe(format!("USE `{}`", DATABASE.get()))).await.map(drop)
}

fn as_tenant<F: Future>(tenant: &World, work: F) -> impl Future<Output = F::Output> {
    DATABASE.scope(tenant.pool.connect_options().get_database().unwrap().to_owned(), Box::pin(work))
}

#[tokio::test]
async fn each_tenant_reads_its_own_positions_and_claims() {
    let Tenants { a, b, pool } = Tenants::new(1).await;
    for (tenant, offset) in [(&a, 900), (&b, 20)] {
        let message = claim(&offset.to_string()).sequence("orders", offset);
        as_tenant(tenant, deliver(&pool, &message, async |tx| record(tx, "m").await)).await.unwrap();
    }
    for (tenant, offset) in [(&a, 900), (&b, 20), (&a, 900)] {
        assert_eq!(as_tenant(tenant, position_of(&pool, "tests", "", "orders")).await.unwrap(), Some(offset));
        let rows =
            format!("claim consumer=tests key={offset}\nposition consumer=tests entity=orders number={offset}\n");
        assert_eq!(as_tenant(tenant, testing::stored(&pool)).await.unwrap(), rows);
    }
}

#[tokio::test]
async fn half_of_a_cancelled_join_does_not_commit() {
    let tenants = Tenants::new(1).await;
    let Tenants { b, pool, .. } = &tenants;
    for path in Path::ALL {
        for inner in &inner_claims() {
            tenants.serve_a().await;
            let body = async |tx: &mut Tx<'_>, _| cancel_join(tx, inner).await;
            let results = as_tenant(b, path.results(pool, &[claim("outer")], body)).await;
            let context = format!("{path:?}, {inner:?}");
            assert_eq!(labels(&results.unwrap_or_else(|error| vec![Err(error)])), ["TransactionLost"], "{context}");
            assert_eq!((b.effects().await, b.claims().await), (0, 0), "{context}");
        }
    }
}

#[tokio::test]
async fn another_tenants_position_is_not_taken_for_an_unfinished_join() {
    let tenants = Tenants::new(1).await;
    let Tenants { a, b, pool } = &tenants;
    let inner = Claim::in_sequence("tests", "orders", 20).unwrap();
    deliver(&a.pool, &inner, async |tx| record(tx, "m").await).await.unwrap();
    tenants.serve_a().await;

    let delivery = deliver_to(pool, "outer", async |tx| {
        let mut nested = tx.begin().await?;
        cancel_join(&mut nested, &inner).await?;
        nested.rollback().await
    });
    assert!(as_tenant(b, delivery).await.unwrap().is_processed());
    assert_eq!((b.effects().await, b.claims().await), (0, 1));
}

#[tokio::test]
async fn an_early_commit_is_reported() {
    let tenants = Tenants::new(1).await;
    for path in Path::ALL {
        let name = format!("{path:?}");
        for message in [claim(&name), Claim::in_sequence("tests", &name, 1).unwrap()] {
            tenants.serve_a().await;
            let body = async |tx: &mut Tx<'_>, _| tx.execute("COMMIT").await.map(drop);
            let results = as_tenant(&tenants.b, path.results(&tenants.pool, &[message], body)).await;
            let error = results.and_then(|mut results| results.remove(0)).unwrap_err();
            let is_kept = matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: true, .. }));
            assert!(is_kept, "{path:?}: {error}");
        }
    }
}

/// Delivers three requests whose keys are their answers.
async fn request(pool: &MySqlPool, path: Path, keys: &[String; 3]) -> sqlx::Result<Vec<Outcome<String>>> {
    let answer = async |tx: &mut Tx<'_>, index: usize| record(tx, "m").await.map(|()| keys[index].clone());
    if let Path::ReplayBatch = path {
        return replay_batch(pool, keys.iter().map(|key| Ok(claim(key))), answer).await?.into_iter().collect();
    }
    let mut outcomes = Vec::new();
    for (index, key) in keys.iter().enumerate() {
        if let Path::JoinReplay = path {
            let mut tx = pool.begin().await?;
            outcomes.push(join_replay(&mut tx, &claim(key), async |tx| answer(tx, index).await).await?);
            tx.commit().await?;
        } else {
            outcomes.push(replay(pool, &claim(key), async |tx| answer(tx, index).await).await?);
        }
    }
    Ok(outcomes)
}

/// Each tenant has two clients on each path, and any connection may serve any of them.
#[tokio::test]
async fn every_repeated_request_gets_its_answer() {
    const PATHS: [Path; 3] = [Path::Replay, Path::JoinReplay, Path::ReplayBatch];
    let tenants = Tenants::new(4).await;
    let Tenants { a, b, pool } = &tenants;
    join_all((0..4).map(|_| tenants.serve_a())).await;

    let run_client = async |client: usize| {
        let path = PATHS[client % 3];
        let keys = [0, 1, 2].map(|index| format!("{client}/{index}"));
        assert_eq!(request(pool, path, &keys).await.unwrap(), keys.clone().map(Outcome::Processed), "{path:?}");
        assert_eq!(request(pool, path, &keys).await.unwrap(), keys.clone().map(Outcome::Replayed), "{path:?}");
    };
    join_all((0..12).map(|client| as_tenant([a, b][client % 2], run_client(client)))).await;
    assert_eq!((a.effects().await, b.effects().await), (18, 18));
}

/// These are the two settings that the guide gives for such a pool.
#[tokio::test]
async fn without_the_cache_and_with_a_sender_an_open_join_does_not_block_another_tenant() {
    let tenants = Tenants::with(2, |options| options.statement_cache_capacity(0)).await;
    let Tenants { a, b, pool } = &tenants;
    let mut open = as_tenant(a, pool.begin()).await.unwrap();
    tenants.serve_a().await;
    let message = |tenant| claim("same").sender(tenant).wait(Duration::ZERO);
    join_replay(&mut open, &message("a"), async |tx| record(tx, "m").await).await.unwrap();

    for expected in [Outcome::Processed(()), Outcome::Replayed(())] {
        let outcome = as_tenant(b, replay(pool, &message("b"), async |tx| record(tx, "m").await)).await;
        assert_eq!(outcome.unwrap(), expected);
    }
    open.commit().await.unwrap();
    assert_eq!((a.effects().await, b.effects().await), (1, 1));
}

/// `record` sends text, which always follows `USE`, so this body binds its value. Both tenants have the same keys.
#[tokio::test]
async fn without_the_cache_a_bound_query_writes_only_to_its_own_tenant() {
    let Tenants { a, b, pool } = Tenants::with(4, |options| options.statement_cache_capacity(0)).await;
    let tenants = [("a", &a), ("b", &b)];
    for (name, tenant) in tenants {
        let insert = async |tx: &mut Tx<'_>, _| {
            sqlx::query("INSERT INTO effects VALUES (?)").bind(name).execute(&mut **tx).await.map(drop)
        };
        let clients = Path::ALL.map(async |path| {
            let message = claim(&format!("{path:?}")).sender(name);
            let results = as_tenant(tenant, path.results(&pool, &[message], insert)).await;
            assert_eq!(labels(&results.unwrap()), ["processed"], "{path:?}");
        });
        join_all(clients).await;
    }
    for (name, tenant) in tenants {
        let own = tenant.number(&format!("SELECT count(*) FROM effects WHERE id = '{name}'")).await;
        assert_eq!((own, tenant.effects().await, tenant.claims().await), (8, 8, 8), "tenant {name}");
    }
}
