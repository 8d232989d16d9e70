//! A batch sends its replay values in pieces, because the server needs several times the size of a request.

use idempotent_runtime::{Outcome, migrate_in};
use servers::{Cut, FrozenClock, Proxy};
use sqlx::pool::PoolOptions;
use sqlx::{Executor as _, PgPool};
use tokio::time::resume;

use crate::suite::harness::batches::replay_batch;
use crate::suite::harness::results::labels;
use crate::suite::harness::{World, claim_for, record};

const MESSAGES: usize = 5;
/// All values fit into one piece.
const SMALL: usize = 10;
/// Two values fit into a piece.
const LARGE: usize = 400_000;

/// Occurs once in each request that writes values.
const WRITE: &str = "DO UPDATE SET value";

async fn connect_through_proxy(world: &World) -> (Proxy, PgPool) {
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
    (proxy, pool)
}

fn value(index: usize, size: usize) -> String {
    index.to_string().repeat(size)
}

/// Delivers a batch whose handler ends with `statement`. Checks each value that it gets, and labels the results.
async fn deliver(pool: &PgPool, size: usize, statement: &'static str) -> sqlx::Result<Vec<String>> {
    let claims = (0..MESSAGES).map(|id| Ok(claim_for("tests", id)));
    let batch = replay_batch(pool, claims, async |tx, index| {
        record(tx, "m").await?;
        tx.execute(statement).await.map(|_| value(index, size))
    });
    let _clock = FrozenClock::start();
    let results = Box::pin(batch).await;
    resume();
    let results = results?;
    for (index, result) in results.iter().enumerate() {
        if let Ok(Outcome::Processed(text) | Outcome::Replayed(text)) = result {
            assert!(*text == value(index, size), "message {index} has a wrong value");
        }
    }
    Ok(labels(&results))
}

/// Returns the length of each message of PostgreSQL's protocol.
fn message_lengths(mut sent: &[u8]) -> Vec<usize> {
    let mut lengths = Vec::new();
    while let Some(&[_kind, a, b, c, d]) = sent.first_chunk() {
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        lengths.push(length);
        sent = &sent[1 + length..];
    }
    lengths
}

async fn stored_values(world: &World) -> i64 {
    world.number("SELECT count(value) FROM processed_messages").await
}

#[tokio::test]
async fn no_request_has_more_than_a_mebibyte_of_values() {
    // The last is the largest value there is.
    for (size, pieces) in [(SMALL, 1), (LARGE, 3), ((1 << 20) - 2, MESSAGES)] {
        let world = World::new().await;
        let (proxy, pool) = connect_through_proxy(&world).await;
        let _ = proxy.take_requests();
        assert_eq!(deliver(&pool, size, "SELECT 1").await.unwrap(), ["processed"; MESSAGES]);

        let sent = proxy.take_sent_bytes();
        let longest = message_lengths(&sent).into_iter().max().unwrap();
        assert!(longest < (1 << 20) + 1_000, "a request has {longest} bytes");
        let sent = String::from_utf8_lossy(&sent);
        assert_eq!((sent.matches(WRITE).count(), sent.matches("COMMIT AND CHAIN").count()), (pieces, 1));
        assert_eq!(deliver(&pool, size, "SELECT 1").await.unwrap(), ["replayed"; MESSAGES]);
    }
}

/// The other path has tables too. Otherwise a write under it would fail, and the batch would succeed by running singly.
#[tokio::test]
async fn every_piece_is_stored_under_the_original_settings() {
    let world = World::new().await;
    migrate_in(&world.pool, "tenant").await.unwrap();
    for expected in ["processed", "replayed"] {
        let results = deliver(&world.pool, LARGE, "SET LOCAL search_path = tenant, public").await;
        assert_eq!(results.unwrap(), [expected; MESSAGES]);
    }
    assert_eq!(world.number("SELECT count(*) FROM tenant.processed_messages").await, 0);
}

/// The proxy replaces the last request before the values, because the batch would notice a handler's statement earlier.
#[tokio::test]
async fn no_piece_is_written_after_the_transaction_has_ended() {
    const RELEASE: &str = "RELEASE SAVEPOINT _sqlx_savepoint_1";
    for (ending, expected, claims) in [
        ("ROLLBACK", "BatchInterrupted", 0),
        ("ROLLBACK; BEGIN", "BatchInterrupted", 0),
        ("COMMIT", "TransactionLost", 5),
        ("COMMIT; BEGIN", "TransactionLost", 5),
    ] {
        for size in [SMALL, LARGE] {
            let world = World::new().await;
            let (proxy, pool) = connect_through_proxy(&world).await;
            proxy.rewrite(&format!("{RELEASE}\0"), &format!("{ending:0$}\0", RELEASE.len()));

            assert_eq!(deliver(&pool, size, "SELECT 1").await.unwrap(), [expected; MESSAGES], "{ending}, {size}");
            assert_eq!(proxy.replacements(), 1);
            assert_eq!((world.claims().await, stored_values(&world).await), (claims, 0), "{ending}, {size}");
        }
    }
}

/// The failed write aborts the transaction.
#[tokio::test]
async fn a_rejected_value_fails_only_its_message_in_any_piece() {
    for rejected in [0, 2, 4] {
        for size in [SMALL, LARGE] {
            let world = World::new().await;
            world.run(&format!("ALTER TABLE processed_messages ADD CHECK (value NOT LIKE '_{rejected}%')")).await;
            let mut expected = ["processed"; MESSAGES];
            expected[rejected] = "failed";

            assert_eq!(deliver(&world.pool, size, "SELECT 1").await.unwrap(), expected, "{size}");
            assert_eq!((world.effects().await, world.claims().await, stored_values(&world).await), (4, 4, 4));
        }
    }
}

#[tokio::test]
async fn a_connection_that_is_lost_at_any_piece_leaves_nothing() {
    for (size, piece) in [(SMALL, 0), (LARGE, 0), (LARGE, 1), (LARGE, 2)] {
        let world = World::new().await;
        let (proxy, pool) = connect_through_proxy(&world).await;
        proxy.cut_nth(piece, Cut::Before(WRITE));

        let error = deliver(&pool, size, "SELECT 1").await.unwrap_err();
        assert_eq!(labels::<()>(&[Err(error)]), ["CommitUnknown"], "{size}, {piece}");
        assert_eq!((world.effects().await, world.claims().await), (0, 0));
        assert_eq!(deliver(&world.pool, size, "SELECT 1").await.unwrap(), ["processed"; MESSAGES]);
    }
}
