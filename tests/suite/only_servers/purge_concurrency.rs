//! Purges beside other transactions: deliveries, locks and snapshots.

use std::time::Duration;

use idempotent_runtime::{deliver, migrate, purge};
use servers::{Proxy, Server, eventually};
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Executor as _, Pool, Row as _};
use tokio::time::timeout;

use crate::Db;
use crate::suite::harness::{World, claim, claim_in, record};

/// Creates ten expired claims, with gaps between their keys, and one live claim.
async fn world() -> World {
    let world = World::new().await;
    for id in 0..10 {
        assert!(world.deliver(&format!("{id}0")).await.unwrap().is_processed());
    }
    world.run("UPDATE processed_messages SET expires_at = '2001-01-01 00:00:00'").await;
    assert!(world.deliver("kept").await.unwrap().is_processed());
    world
}

#[tokio::test]
async fn purge_skips_locked_claims() {
    let world = world().await;
    // Another transaction locks an expired claim and inserts a new one.
    let mut others = world.pool.begin().await.unwrap();
    let row = format!("consumer = 'tests' AND sender = '' AND {} = '30'", crate::KEY);
    let hold = format!("SELECT token FROM processed_messages WHERE {row} FOR UPDATE");
    others.fetch_one(AssertSqlSafe(hold)).await.unwrap();
    assert!(claim_in(&mut others, &claim("35")).await.unwrap());
    let purged = timeout(Duration::from_secs(4), purge(&world.pool)).await.expect("the purge blocked").unwrap();
    assert_eq!(purged, 9);
    others.commit().await.unwrap();
    assert_eq!(purge(&world.pool).await.unwrap(), 1);
}

#[tokio::test]
async fn purge_does_not_block_deliveries() {
    let world = world().await;
    world.run("CREATE TABLE gate (id int PRIMARY KEY); INSERT INTO gate VALUES (1)").await;
    world.run(crate::GATED_DELETE).await;
    let mut gate = world.pool.begin().await.unwrap();
    gate.execute("SELECT * FROM gate FOR UPDATE").await.unwrap();
    let purging = tokio::spawn({
        let pool = world.pool.clone();
        async move { purge(&pool).await }
    });
    eventually("the purge is held up in its batch", async || world.number(crate::AT_THE_GATE).await == 1).await;
    for id in 0..10 {
        // In both indexes, the new claims fall next to rows that are being deleted.
        let claim = claim(&format!("{id}5")).retention(Duration::from_mins(1));
        assert!(deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await.unwrap().is_processed());
    }
    assert!(!purging.is_finished(), "the deliveries waited for the purge");
    gate.rollback().await.unwrap();
    assert_eq!(purging.await.unwrap().unwrap(), 10);
}

const IS_POSTGRES: bool = matches!(<Db as sqlx::Database>::NAME.as_bytes(), b"PostgreSQL");

/// Inserts claims with the keys from 0 up. `seconds` is SQL that computes a claim's expiry from its number, `n`.
async fn insert_expired(pool: &Pool<Db>, thousands: u32, seconds: &str) {
    let range = |end: u32| (0..end).map(|n| format!("SELECT {n} AS n")).collect::<Vec<_>>().join(" UNION ALL ");
    let numbers = format!(
        "SELECT a.n * 1000 + b.n * 40 + c.n AS n FROM ({}) AS a, ({}) AS b, ({}) AS c",
        range(thousands),
        range(25),
        range(40)
    );
    let offset =
        if IS_POSTGRES { format!("({seconds}) * interval '1 second'") } else { format!("INTERVAL ({seconds}) SECOND") };
    let insert = format!(
        "INSERT INTO processed_messages (consumer, sender, {}, processed_at, expires_at, token)
        SELECT 'tests', '', concat(n), '2001-01-01', TIMESTAMP '2001-01-01 00:00:00.000001' + {offset}, 0
        FROM ({numbers}) AS numbers",
        crate::KEY
    );
    pool.execute(AssertSqlSafe(insert)).await.unwrap();
}

#[tokio::test]
async fn purge_skips_locked_claims_that_fill_several_batches() {
    for seconds in ["n", "0"] {
        let world = World::new().await;
        insert_expired(&world.pool, 3, seconds).await;
        let mut other = world.pool.begin().await.unwrap();
        for key in 0..1100 {
            let row = format!("consumer = 'tests' AND sender = '' AND {} = '{key}'", crate::KEY);
            let hold = format!("SELECT token FROM processed_messages WHERE {row} FOR UPDATE");
            other.fetch_one(AssertSqlSafe(hold)).await.unwrap();
        }
        assert_eq!(purge(&world.pool).await.unwrap(), 1900, "expiry {seconds}");
        other.commit().await.unwrap();
        assert_eq!(purge(&world.pool).await.unwrap(), 1100, "expiry {seconds}");
    }
}

/// Purges claims with one expiry, and returns the number of requests.
async fn count_requests_of_purge(thousands: u32) -> usize {
    let world = World::new().await;
    insert_expired(&world.pool, thousands, "0").await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::<Db>::new().max_connections(1).connect(proxy.url()).await.unwrap();
    proxy.reset();
    assert_eq!(purge(&pool).await.unwrap(), u64::from(thousands) * 1000);
    proxy.round_trips()
}

#[tokio::test]
async fn batches_among_claims_with_one_expiry_grow_up_to_a_limit() {
    let requests = tokio::join!(count_requests_of_purge(4), count_requests_of_purge(8), count_requests_of_purge(16));
    let (few, more, most) = requests;
    // Every batch reads the claims that share its expiry again, so four times the claims must not take twice the batches.
    assert!(most < 2 * few, "{requests:?}");
    // Batches that kept doubling would need one more for each of the two steps. At the limit, the second step needs two.
    assert!(2 * (most - more) > 3 * (more - few), "{requests:?}");
}

/// The server is private because InnoDB counts its reads for the whole server.
#[tokio::test]
async fn purge_is_linear_while_a_snapshot_is_held() {
    let server = if IS_POSTGRES { Server::own_postgres().await } else { Server::own_mariadb().await };
    // Held to the end, so that the server's own cleanup is not counted.
    let mut snapshots = Vec::new();
    // An expiry for each claim, one for all, and groups that are larger than a batch.
    for seconds in ["n", "0", "floor(n / 1300)"] {
        let mut reads = Vec::new();
        for thousands in [4, 16] {
            let database = server.database().await;
            let pool = Pool::<Db>::connect(database.url()).await.unwrap();
            migrate(&pool).await.unwrap();
            insert_expired(&pool, thousands, seconds).await;

            let begin = if IS_POSTGRES { "BEGIN ISOLATION LEVEL REPEATABLE READ" } else { "START TRANSACTION" };
            let mut snapshot = pool.begin_with(begin).await.unwrap();
            snapshot.execute("SELECT * FROM processed_messages_positions").await.unwrap();
            snapshots.push(snapshot);
            reads.push(count_reads_of_purge(&pool, database.url(), u64::from(thousands) * 1000).await);
        }
        // Four times the claims. Stepping over the deleted ones in every batch takes over ten times the reads.
        assert!(reads[1] < 6 * reads[0], "expiry {seconds}: {reads:?}");
    }
}

/// Purges all claims, and returns the rows and index entries that PostgreSQL read, or the pages that InnoDB did.
async fn count_reads_of_purge(observer: &Pool<Db>, url: &str, claims: u64) -> i64 {
    let number = async |sql: &str| {
        let row = observer.fetch_one(AssertSqlSafe(sql)).await.unwrap();
        row.get::<String, _>(row.len() - 1).parse::<i64>().unwrap()
    };
    let reads = if IS_POSTGRES {
        "SELECT ((SELECT sum(idx_tup_read) FROM pg_stat_user_indexes) + sum(seq_tup_read))::text FROM pg_stat_user_tables"
    } else {
        "SHOW GLOBAL STATUS LIKE 'Innodb_buffer_pool_read_requests'"
    };
    let before = number(reads).await;

    let pool = PoolOptions::<Db>::new().max_connections(1).connect(url).await.unwrap();
    let session: i64 = sqlx::query_scalar(crate::SESSION).fetch_one(&pool).await.unwrap();
    assert_eq!(purge(&pool).await.unwrap(), claims);
    // A PostgreSQL session reports its counts when it ends.
    pool.close().await;
    if IS_POSTGRES {
        let sessions = format!("SELECT count(*)::text FROM pg_stat_activity WHERE pid = {session}");
        eventually("the session has ended", async || number(&sessions).await == 0).await;
        let deleted = "SELECT sum(n_tup_del)::text FROM pg_stat_user_tables";
        eventually("the purge is counted", async || number(deleted).await.unsigned_abs() == claims).await;
    }
    number(reads).await - before
}
