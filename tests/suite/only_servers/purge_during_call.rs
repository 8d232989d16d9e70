//! A purge runs before each request of a call whose claim has expired. The end is that of a purge just before the call, or
//! just after it.

use idempotent_runtime::{Claim, Disposition, purge, testing};
use servers::Proxy;
use sqlx::Pool;
use sqlx::pool::PoolOptions;

use crate::Db;
use crate::suite::harness::paths::Path::{self, Batch, Join, JoinReplay, Replay, ReplayBatch, Single};
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim, record};

#[tokio::test]
async fn the_purge_counts_as_before_or_after_the_call() {
    let world = World::new().await;
    let content = |text: &str| claim("m").fingerprint(text);
    let numbered = |text: &str, number: i64| content(text).sequence("entity", number).consecutive_from(1);
    // The message that made the claim, the message of the call, and its answers with that claim and without it.
    let table = [
        ([Single, Join, Batch], content("a"), content("a"), ["duplicate", "processed"]),
        ([Single, Join, Batch], content("a"), content("b"), ["FingerprintMismatch", "processed"]),
        ([Replay, JoinReplay, ReplayBatch], claim("m"), claim("m"), ["replayed", "processed"]),
        ([Single, Join, Batch], numbered("a", 1), numbered("a", 1), ["duplicate", "stale"]),
        ([Single, Join, Batch], numbered("a", 1), numbered("a", 2), ["duplicate", "processed"]),
        ([Single, Join, Batch], numbered("a", 1), numbered("b", 2), ["FingerprintMismatch", "processed"]),
    ];
    for (row, (paths, original, message, answers)) in table.into_iter().enumerate() {
        for path in paths {
            let mut messages = vec![message.clone()];
            if matches!(path, Batch | ReplayBatch) {
                messages.extend([claim("new"), unexpired_duplicate()]);
            }
            let case = Case { world: &world, path, original: original.clone(), messages };
            let allowed = [case.run(Purge::AfterCall).await.unwrap(), case.run(Purge::BeforeCall).await.unwrap()];
            assert_eq!(allowed.each_ref().map(|end| &end.answers[0]), answers, "row {row}, {path:?}");

            let mut ends = Vec::new();
            while let Some(end) = case.run(Purge::BeforeRequest(ends.len())).await {
                assert!(allowed.contains(&end), "row {row}, {path:?}, request {}: {end:?}", ends.len());
                ends.push(end);
            }
            assert!(allowed.iter().all(|end| ends.contains(end)), "row {row}, {path:?}: {ends:?}");
        }
    }
}

/// A batch reads this claim together with the expired one, and still finds it after the purge.
fn unexpired_duplicate() -> Claim {
    claim("unexpired").fingerprint("a")
}

#[derive(Clone, Copy)]
enum Purge {
    BeforeCall,
    BeforeRequest(usize),
    AfterCall,
}

struct Case<'w> {
    world: &'w World,
    path: Path,
    original: Claim,
    messages: Vec<Claim>,
}

#[derive(Debug, PartialEq)]
struct EndState {
    answers: Vec<String>,
    effects: Vec<String>,
    claims_and_positions: String,
    replay_values: i64,
}

impl Case<'_> {
    /// Returns `None` if the call has no such request.
    async fn run(&self, moment: Purge) -> Option<EndState> {
        let world = self.world;
        self.store_claims().await;
        let proxy = Proxy::start(world.database.url()).await;
        // A new pool, because the library remembers for each pool how its batches went.
        let pool = PoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();

        let run_purge = async || purge(&world.pool).await.map(drop).unwrap();
        let call = Box::pin(self.consume(&pool));
        let answers = match moment {
            Purge::BeforeCall => {
                run_purge().await;
                Some(call.await)
            }
            Purge::BeforeRequest(n) => proxy.intercept(n, async |_| run_purge().await, call).await,
            Purge::AfterCall => Some(call.await),
        };
        pool.close().await;
        // In every case, because a purge during the call skips the claim if the call has locked it.
        run_purge().await;

        Some(EndState {
            answers: answers?,
            effects: sqlx::query_scalar("SELECT id FROM effects ORDER BY id").fetch_all(&world.pool).await.unwrap(),
            claims_and_positions: testing::stored(&world.pool).await.unwrap(),
            replay_values: world.number("SELECT count(value) FROM processed_messages").await,
        })
    }

    async fn store_claims(&self) {
        let clear = "DELETE FROM processed_messages; DELETE FROM processed_messages_positions; DELETE FROM effects";
        self.world.run(clear).await;
        self.path.deliver_all(&self.world.pool, std::slice::from_ref(&self.original)).await.unwrap();
        self.world.run("UPDATE processed_messages SET expires_at = '2001-01-01'").await;
        self.path.deliver_all(&self.world.pool, &[unexpired_duplicate()]).await.unwrap();
    }

    /// Makes the call, redelivers once what is retryable, and names each message's last answer.
    async fn consume(&self, pool: &Pool<Db>) -> Vec<String> {
        let deliver = async |claims: &[Claim]| {
            let body = async |tx: &mut Tx<'_>, index: usize| record(tx, claims[index].stored_key()?).await;
            Box::pin(self.path.results(pool, claims, body)).await.unwrap()
        };
        let mut results = deliver(&self.messages).await;
        for (index, result) in results.iter_mut().enumerate() {
            if result.as_ref().is_err_and(|error| Disposition::of(error) == Disposition::Retry) {
                *result = deliver(&self.messages[index..=index]).await.remove(0);
            }
        }
        labels(&results)
    }
}
