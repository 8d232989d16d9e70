//! A pooler answers `COMMIT` with an error of its own, which names no routine, and closes the connection.

use std::cell::Cell;

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Error, is_transient};
use servers::{Cut, FrozenClock, Proxy};
use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;

use crate::suite::harness::batches::Results;
use crate::suite::harness::paths::Path;
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim, record};

/// What Pgpool-II sends when it loses the server, and `statement_completion_unknown`.
const UNKNOWN: [&str; 2] = ["XX000", "40003"];
/// Each cut, and whether the server has committed by then.
const CUTS: [(Cut, bool); 2] = [(Cut::Before("COMMIT"), false), (Cut::After("COMMIT"), true)];

struct Pooler {
    proxy: Proxy,
    pool: PgPool,
}

impl Pooler {
    /// Starts a proxy that sends an error with this code at each cut, and no `ReadyForQuery`.
    async fn start(world: &World, code: &str) -> Self {
        let fields = format!("SERROR\0C{code}\0Munable to read data from DB node 0\0Fpool_stream.c\0\0");
        let length = u32::try_from(fields.len() + 4).unwrap().to_be_bytes();
        let proxy = Proxy::start(world.database.url()).await;
        proxy.reply_at_cuts(&[b"E", &length[..], fields.as_bytes()].concat());
        let pool = PgPoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
        Self { proxy, pool }
    }

    /// Delivers the messages, and cuts the first commit that follows a body. Each body records its claim.
    async fn deliver(&self, path: Path, claims: &[Claim], cut: Option<Cut>) -> Results {
        let cut = Cell::new(cut);
        let body = async |tx: &mut Tx<'_>, index: usize| {
            if let Some(cut) = cut.take() {
                self.proxy.cut(cut);
            }
            record(tx, &claims[index].idempotency_key("effect")).await
        };
        Box::pin(path.results(&self.pool, claims, body)).await
    }
}

fn first_error(results: Results) -> Option<sqlx::Error> {
    results.map_or_else(Some, |results| results.into_iter().find_map(Result::err))
}

/// Asserts that `error` is a `CommitUnknown` that keeps the pooler's error.
#[track_caller]
fn assert_commit_unknown(error: &sqlx::Error, code: &str) {
    let Some(Error::CommitUnknown { source, .. }) = Error::find(error) else { panic!("{error:?}") };
    assert_eq!(source.as_database_error().unwrap().code().unwrap(), code);
    assert!(is_transient(error));
}

async fn assert_redelivery_settles(path: Path, keys: &[&str]) {
    let claims: Vec<_> = keys.iter().map(|key| claim(key)).collect();
    let messages = i64::try_from(keys.len()).unwrap();
    for code in UNKNOWN {
        for (cut, has_committed) in CUTS {
            let world = World::new().await;
            let pooler = Pooler::start(&world, code).await;
            assert_commit_unknown(&first_error(pooler.deliver(path, &claims, Some(cut)).await).unwrap(), code);
            assert_eq!(world.effects().await, if has_committed { messages } else { 0 }, "{code}, {cut:?}");

            let again = pooler.deliver(path, &claims, None).await.unwrap();
            let outcome = if has_committed { "duplicate" } else { "processed" };
            assert_eq!(labels(&again), vec![outcome; keys.len()], "{code}, {cut:?}");
            assert_eq!((world.effects().await, world.claims().await), (messages, messages), "{code}, {cut:?}");
        }
    }
}

#[tokio::test]
async fn a_single_delivery_gets_commit_unknown() {
    assert_redelivery_settles(Path::Single, &["a"]).await;
}

#[tokio::test]
async fn each_gets_commit_unknown() {
    assert_redelivery_settles(Path::Each, &["a", "b", "c"]).await;
}

#[tokio::test]
async fn a_message_that_is_alone_in_its_batch_gets_commit_unknown() {
    assert_redelivery_settles(Path::Batch, &["a"]).await;
}

#[tokio::test]
async fn a_batch_settles_a_shared_commit_by_itself() {
    let _clock = FrozenClock::start();
    for code in UNKNOWN {
        for (cut, has_committed) in CUTS {
            let world = World::new().await;
            let pooler = Pooler::start(&world, code).await;
            let results = pooler.deliver(Path::Batch, &["a", "b", "c"].map(claim), Some(cut)).await.unwrap();
            assert!(!pooler.proxy.is_waiting());
            assert_eq!(labels(&results), [if has_committed { "duplicate" } else { "processed" }; 3], "{code}");
            assert_eq!((world.effects().await, world.claims().await), (3, 3), "{code}, {cut:?}");
        }
    }
}

/// A known key under the next number is a duplicate that advances the position.
#[tokio::test]
async fn a_commit_of_only_a_position_is_retried() {
    for code in UNKNOWN {
        for (cut, _) in CUTS {
            let world = World::new().await;
            let pooler = Pooler::start(&world, code).await;
            let send = async |key, number: i64| {
                let claims = [claim(key).sequence("account", number).consecutive_from(1)];
                labels(&pooler.deliver(Path::Single, &claims, None).await.unwrap())
            };
            assert_eq!(send("a", 1).await, ["processed"]);
            pooler.proxy.cut(cut);
            assert_eq!(send("a", 2).await, ["duplicate"], "{code}, {cut:?}");
            assert!(!pooler.proxy.is_waiting());
            assert_eq!(send("b", 3).await, ["processed"], "{code}, {cut:?}");
            assert_eq!(world.effects().await, 2);
        }
    }
}

/// Eight workers deliver the same 24 messages, three in a call. A worker's first commit of each call is cut.
#[tokio::test]
async fn concurrent_redeliveries_leave_one_effect_for_each_message() {
    let options: [fn(i64) -> Claim; 3] = [
        |number| claim(&number.to_string()),
        |number| claim(&number.to_string()).sequence("account", number).consecutive_from(0),
        |number| Claim::in_sequence("tests", "account", number).unwrap().consecutive_from(0),
    ];
    for path in [Path::Single, Path::Each, Path::Batch] {
        for claim_of in options {
            let world = World::new().await;
            let claims: Vec<_> = (0..24).map(claim_of).collect();
            let work = async |worker: usize| {
                let pooler = Pooler::start(&world, UNKNOWN[worker % 2]).await;
                for (call, claims) in claims.chunks(3).enumerate() {
                    let mut cut = Some(CUTS[call % 2].0);
                    while let Some(error) = first_error(pooler.deliver(path, claims, cut.take()).await) {
                        assert!(is_transient(&error), "{path:?}: {error:?}");
                    }
                }
            };
            join_all((0..8).map(work)).await;
            let distinct = world.number("SELECT count(DISTINCT id) FROM effects").await;
            assert_eq!((world.effects().await, distinct), (24, 24), "{path:?}, {:?}", claims[0]);
        }
    }
}

#[tokio::test]
async fn another_code_without_a_routine_is_a_refusal() {
    let world = World::new().await;
    let pooler = Pooler::start(&world, "58000").await;
    let error = first_error(pooler.deliver(Path::Single, &[claim("a")], Some(Cut::Before("COMMIT"))).await).unwrap();
    assert!(Error::find(&error).is_none(), "{error:?}");
    assert_eq!(error.as_database_error().unwrap().code().unwrap(), "58000");
}
