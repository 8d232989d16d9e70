//! Workers that were forked from one process do not take each other's rows for their own.
//!
//! Each test runs itself in a process of its own, because another test's thread could hold a lock at the fork.

use std::collections::HashSet;
use std::hint::black_box;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process;

use fork::{Fork, fork, waitpid};
use idempotent_runtime::Claim;
use sqlx::Pool;
use tokio::runtime::{Builder, Runtime};

use crate::Db;
use crate::suite::harness::paths::Path;
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim, parents_database, parents_url, record};

/// The two messages of a call, and their outcomes.
type Call = ([Claim; 2], [&'static str; 2]);

const PROCESSED: [&str; 2] = ["processed"; 2];

/// Returns, for each kind of claim, the calls of successive workers. Every path has its own rows.
fn histories(path: Path) -> [(&'static str, Vec<Call>); 4] {
    let sender = format!("{path:?}");
    let key = |key| claim(key).sender(&sender);
    let entity = |entity: &str, number: i64| Claim::in_sequence("tests", entity, number).unwrap().sender(&sender);
    let next = |name, number| entity(name, number).consecutive_from(1);
    [
        ("key", vec![([key("a"), key("b")], PROCESSED), ([key("a"), key("b")], ["duplicate"; 2])]),
        (
            "sequence",
            vec![([entity("a", 2), entity("b", 2)], PROCESSED), ([entity("a", 1), entity("b", 2)], ["stale"; 2])],
        ),
        (
            "key and sequence",
            vec![
                ([key("c").sequence("c", 2), key("d").sequence("d", 2)], PROCESSED),
                ([key("e").sequence("c", 1), key("f").sequence("d", 2)], ["stale"; 2]),
            ],
        ),
        (
            "consecutive_from",
            vec![
                ([next("e", 1), next("f", 1)], PROCESSED),
                ([next("e", 1), next("f", 2)], ["stale", "processed"]),
                ([next("e", 2), next("f", 3)], PROCESSED),
            ],
        ),
    ]
}

/// Returns the outcomes, in which a replay counts as a duplicate.
async fn deliver(pool: &Pool<Db>, path: Path, claims: &[Claim]) -> Vec<String> {
    let body = async |tx: &mut Tx<'_>, _| record(tx, "m").await;
    let results = Box::pin(path.results(pool, claims, body)).await.unwrap();
    labels(&results).iter().map(|label| label.replace("replayed", "duplicate")).collect()
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Runs `work` in a forked process, and returns whether it ended without a panic.
fn in_worker(work: impl FnOnce()) -> bool {
    match fork().unwrap() {
        Fork::Parent(worker) => waitpid(worker).unwrap() == 0,
        Fork::Child => process::exit(catch_unwind(AssertUnwindSafe(work)).is_err().into()),
    }
}

/// Like [`parents_url`], but migrates first, for the workers too. It leaves no connection open.
fn migrated_url() -> Option<String> {
    runtime().block_on(async {
        parents_database().await?.close().await;
        parents_url()
    })
}

/// Runs `test` in a process of its own, and returns the number of its effects.
fn effects_of(test: &str) -> i64 {
    runtime().block_on(async {
        let world = World::new().await;
        let status = world.process(&format!("suite::guarantees::forked_workers::{test}")).wait().await.unwrap();
        assert!(status.success());
        world.effects().await
    })
}

#[test]
fn workers_repeat_no_message_and_keep_the_order() {
    let Some(url) = migrated_url() else {
        // Every path has 11 messages that run.
        return assert_eq!(effects_of("workers_repeat_no_message_and_keep_the_order"), 8 * 11);
    };
    // As in most programs, the parent has used the standard library's random numbers.
    black_box(HashSet::<u8>::new());
    let mut failed = Vec::new();
    for path in Path::ALL {
        for (kind, calls) in histories(path) {
            for (claims, expected) in calls {
                let work = async || {
                    let pool = Pool::connect(&url).await.unwrap();
                    assert_eq!(deliver(&pool, path, &claims).await, expected, "{path:?}, {kind}");
                    pool.close().await;
                };
                if !in_worker(|| runtime().block_on(work())) {
                    failed.push((path, kind));
                }
            }
        }
    }
    assert!(failed.is_empty(), "{failed:?}");
}

/// This is what a memory snapshot does. On other systems, a runtime's event queue does not survive a fork.
#[cfg(target_os = "linux")]
#[test]
fn a_delivery_that_is_forked_while_it_waits_for_its_pool_runs_once() {
    use std::time::Duration;

    use sqlx::pool::PoolOptions;
    use tokio::time::timeout;

    let Some(url) = migrated_url() else {
        return assert_eq!(effects_of("a_delivery_that_is_forked_while_it_waits_for_its_pool_runs_once"), 8 * 4 * 2);
    };
    let mut failed = Vec::new();
    for path in Path::ALL {
        for (kind, calls) in histories(path) {
            // The neighbour keeps the parent's only place until it is dropped, so no connection is open at the fork.
            let runtime = runtime();
            let _context = runtime.enter();
            let parent = PoolOptions::new().max_connections(1).connect_lazy(&url).unwrap();
            let child = || PoolOptions::new().max_connections(1).parent(parent.clone()).connect_lazy(&url).unwrap();
            let (pool, neighbour) = (child(), child());
            let mut delivery = Box::pin(deliver(&pool, path, &calls[0].0));
            runtime.block_on(async {
                neighbour.acquire().await.unwrap().close().await.unwrap();
                assert!(timeout(Duration::from_millis(1), &mut delivery).await.is_err());
                assert_eq!(pool.size(), 0);
            });

            let mut neighbour = Some(neighbour);
            for expected in [2, 0] {
                let resume = async {
                    drop(neighbour.take());
                    let outcomes = (&mut delivery).await;
                    let count = |names: &[&str]| outcomes.iter().filter(|name| names.contains(&name.as_str())).count();
                    let counts = (count(&["processed"]), count(&["duplicate", "stale"]));
                    assert_eq!(counts, (expected, 2 - expected), "{path:?}, {kind}: {outcomes:?}");
                    pool.close().await;
                };
                if !in_worker(|| runtime.block_on(resume)) {
                    failed.push((path, kind));
                }
            }
        }
    }
    assert!(failed.is_empty(), "{failed:?}");
}
