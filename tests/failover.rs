//! Kills a PostgreSQL primary under load and promotes its standby, 50 times with synchronous replication and 50 times
//! without. Prints what was lost, and fails if a guarantee was violated.
//!
//! `cargo test -p tests --bench failover [SEED]`
//!
//! The seed determines when the primary is killed. In half of the failovers, the standby is disconnected up to 50 ms
//! earlier to simulate replication lag. The servers run without fsync, which does not affect the result: a killed
//! primary's data is never read again, and the standby never stops.

use std::env;
use std::ops::AddAssign;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use idempotent_runtime::{idempotent, migrate};
use servers::{Proxy, Server};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection, PgPool, PgTransaction};
use tokio::task::JoinSet;
use tokio::time::sleep;

const FAILOVERS: usize = 50;
/// Messages per failover. Each is delivered twice, at about the same time.
const MESSAGES: i64 = 1000;

const TABLE_HEADER: &str = "
| `synchronous_standby_names` | after | `Processed` but lost | messages without an effect | doubled effects \
| unpaired claims or effects |
|---|---|---|---|---|---|";

const COUNT_ANOMALIES: &str = "
SELECT
    (SELECT count(*) FROM unnest($1) AS processed WHERE processed NOT IN (SELECT delivery FROM effects)),
    $2 - count(DISTINCT message),
    count(*) - count(DISTINCT message),
    (SELECT count(*) FROM processed_messages FULL JOIN effects ON key = message::text WHERE key IS NULL OR message IS NULL)
FROM effects";

#[tokio::main]
async fn main() -> sqlx::Result<()> {
    let seed = env::args().nth(1).map_or_else(|| fastrand::u64(..), |seed| seed.parse().expect("invalid seed"));
    let mut random = fastrand::Rng::with_seed(seed);
    println!("Seed {seed}, {MESSAGES} messages in each failover\n{TABLE_HEADER}");
    for standbys in ["*", ""] {
        let primary = Server::own_postgres().await;
        let pool = PgPool::connect(primary.url()).await?;
        migrate(&pool).await?;
        pool.execute("CREATE TABLE effects (message bigint, delivery bigint)").await?;
        pool.execute(AssertSqlSafe(format!("ALTER SYSTEM SET synchronous_standby_names = '{standbys}'"))).await?;
        pool.execute("SELECT pg_reload_conf()").await?;

        let mut cluster = Cluster::with_new_standby(primary).await;
        let mut after_failover = Anomalies::default();
        let mut after_redelivery = Anomalies::default();
        for round in 1..=FAILOVERS {
            pool.execute("TRUNCATE effects, processed_messages").await?;
            let processed;
            (cluster, processed) = fail_over(&pool, cluster, &mut random).await?;
            after_failover += Anomalies::count(&pool, &processed).await?;
            let processed = spawn_consumers(&pool, &Arc::default()).join_all().await.concat();
            after_redelivery += Anomalies::count(&pool, &processed).await?;
            eprintln!("after {round} failovers: {after_failover:?}");
        }
        after_failover.print_row(standbys, "the failovers");
        after_redelivery.print_row(standbys, "redelivering everything");

        assert_eq!((after_failover.doubled, after_failover.unpaired), (0, 0));
        assert_eq!(after_redelivery, Anomalies::default());
        let lost = after_failover.lost + after_failover.without_effect;
        if standbys.is_empty() {
            assert_ne!(lost, 0, "no failover happened while the standby was behind");
        } else {
            assert_eq!(lost, 0, "synchronous replication lost a commit");
        }
    }
    Ok(())
}

/// Differences between what the consumers acknowledged and what the database holds.
#[derive(Debug, Default, PartialEq)]
struct Anomalies {
    /// Deliveries that returned `Processed` and whose effect is gone.
    lost: i64,
    without_effect: i64,
    doubled: i64,
    /// Claims without an effect, and effects without a claim.
    unpaired: i64,
}

impl Anomalies {
    async fn count(pool: &PgPool, processed: &[i64]) -> sqlx::Result<Self> {
        let (lost, without_effect, doubled, unpaired) =
            sqlx::query_as(COUNT_ANOMALIES).bind(processed).bind(MESSAGES).fetch_one(pool).await?;
        Ok(Self { lost, without_effect, doubled, unpaired })
    }

    fn print_row(&self, standbys: &str, phase: &str) {
        let Self { lost, without_effect, doubled, unpaired } = self;
        println!("| `'{standbys}'` | {phase} | {lost} | {without_effect} | {doubled} | {unpaired} |");
    }
}

impl AddAssign for Anomalies {
    fn add_assign(&mut self, other: Self) {
        self.lost += other.lost;
        self.without_effect += other.without_effect;
        self.doubled += other.doubled;
        self.unpaired += other.unpaired;
    }
}

struct Cluster {
    primary: Server,
    standby: Server,
    replication_link: Proxy,
}

impl Cluster {
    async fn with_new_standby(primary: Server) -> Self {
        let replication_link = Proxy::start(primary.url()).await;
        let standby = Server::standby(replication_link.url()).await;
        Self { primary, standby, replication_link }
    }
}

/// Kills the primary at a random point in the load. Returns the new cluster and the deliveries that returned
/// `Processed`.
async fn fail_over(pool: &PgPool, cluster: Cluster, random: &mut fastrand::Rng) -> sqlx::Result<(Cluster, Vec<i64>)> {
    let Cluster { mut primary, standby, replication_link } = cluster;
    let next = Arc::default();
    let consumers = spawn_consumers(pool, &next);
    let kill_at = random.i64(MESSAGES / 10..MESSAGES * 2);
    while next.load(Relaxed) < kill_at {
        sleep(Duration::from_millis(1)).await;
    }
    if random.bool() {
        drop(replication_link);
        sleep(Duration::from_millis(random.u64(..50))).await;
    }
    primary.kill_server().await;

    PgConnection::connect(standby.url()).await?.execute("SELECT pg_promote()").await?;
    pool.set_connect_options(standby.url().parse()?);
    // Synchronous commits block until the new standby is attached.
    let cluster = Cluster::with_new_standby(standby).await;
    let processed = consumers.join_all().await.concat();
    // A killed server leaks its shared memory unless it is restarted and shut down.
    primary.restart().await;
    Ok((cluster, processed))
}

/// Starts eight consumers. Each returns the numbers of its `Processed` deliveries.
fn spawn_consumers(pool: &PgPool, next: &Arc<AtomicI64>) -> JoinSet<Vec<i64>> {
    let consumer = async |pool: PgPool, next: Arc<AtomicI64>| {
        let mut processed = vec![];
        loop {
            let delivery = next.fetch_add(1, Relaxed);
            if delivery >= 2 * MESSAGES {
                return processed;
            }
            // Redeliver until the message is acknowledged.
            let outcome = loop {
                match record(&pool, delivery / 2, delivery).await {
                    Ok(outcome) => break outcome,
                    Err(_) => sleep(Duration::from_millis(10)).await,
                }
            };
            if outcome.is_processed() {
                processed.push(delivery);
            }
        }
    };
    (0..8).map(|_| consumer(pool.clone(), Arc::clone(next))).collect()
}

#[idempotent(key = "{message}")]
async fn record(tx: &mut PgTransaction<'_>, message: i64, delivery: i64) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO effects VALUES ($1, $2)").bind(message).bind(delivery).execute(&mut **tx).await.map(drop)
}
