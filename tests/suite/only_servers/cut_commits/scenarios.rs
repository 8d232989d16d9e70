//! Cuts the connection before and after each `COMMIT` of a call, and compares the end with that of a run without a cut.
//!
//! The first results are not compared, because a message can get `SequenceGap` behind one that the cut failed.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use futures_util::future::maybe_done;
use idempotent_runtime::testing;
use servers::{Cut, FrozenClock, Proxy};
use sqlx::pool::PoolOptions;
use tokio::time::resume;

use super::consumer::{Consumer, Message, Options};
use crate::suite::harness::World;
use crate::suite::harness::paths::Path::{self, Batch, Each, Join, JoinReplay, Replay, ReplayBatch, Single};

const HANDLERS: &[(Options, &[Path])] = &[
    (Options::Key, &[Single, Join, Each, Batch]),
    (Options::Replay, &[Replay, JoinReplay, ReplayBatch]),
    (Options::Fingerprint, &[Single, Join, Batch]),
    (Options::OccurredAt, &[Single, Join, Each, Batch]),
    (Options::Sequence, &[Single, Join, Each, Batch]),
    (Options::SequenceWithKey, &[Single, Join, Each, Batch]),
    (Options::Ties, &[Single, Join, Each, Batch]),
    (Options::Consecutive, &[Single, Join, Each, Batch]),
    (Options::ConsecutiveWithKey, &[Single, Join, Each, Batch]),
];

/// Each follows `a1`, `b2`, `c3` and `x1`.
///
/// No failing message competes with another for one number, because a redelivery can change which of them wins.
const SCENARIOS: &[Scenario] = &[
    // New messages.
    Scenario { needs: Needs::Nothing, purged: &[], call: &["d4", "e5"], further: "f6" },
    // A duplicate.
    Scenario { needs: Needs::Nothing, purged: &[], call: &["c3"], further: "d4" },
    // A stale message, and a tie.
    Scenario { needs: Needs::Sequence, purged: &[], call: &["d2", "e3"], further: "f4" },
    // A message after a gap, which the further one fills.
    Scenario { needs: Needs::Sequence, purged: &[], call: &["d4", "f6"], further: "e5" },
    // A known key under the next number: alone, after duplicates, and after messages whose claims are purged.
    Scenario { needs: Needs::Key, purged: &[], call: &["c4"], further: "d5" },
    Scenario { needs: Needs::Both, purged: &[], call: &["a1", "b2", "c4"], further: "d5" },
    Scenario { needs: Needs::Key, purged: &["a", "b"], call: &["a1", "b2", "c3", "c4"], further: "d5" },
    // A failing body.
    Scenario { needs: Needs::Nothing, purged: &[], call: &["d4", "!5", "f6"], further: "y2" },
    // Two entities: new messages, and known keys under the next numbers.
    Scenario { needs: Needs::Sequence, purged: &[], call: &["d4", "y2"], further: "z3" },
    Scenario { needs: Needs::Both, purged: &[], call: &["c4", "x1", "x2"], further: "d5" },
];

#[tokio::test]
async fn a_cut_at_any_commit_changes_nothing() {
    let world = World::new().await;
    for &(options, paths) in HANDLERS {
        for &path in paths {
            let mut total_commits = 0;
            for scenario in SCENARIOS.iter().filter(|scenario| scenario.applies_to(options)) {
                total_commits += Case { options, path, scenario }.cut_each_commit(&world).await;
            }
            assert!(total_commits > 0, "nothing was cut with {options:?} and {path:?}");
        }
    }
}

#[derive(Debug)]
struct Scenario {
    needs: Needs,
    /// The keys whose claims are purged before the call.
    purged: &'static [&'static str],
    call: &'static [Message],
    /// The message that follows the call and its redeliveries.
    further: Message,
}

#[derive(Debug)]
enum Needs {
    Nothing,
    Key,
    Sequence,
    Both,
}

impl Scenario {
    fn applies_to(&self, options: Options) -> bool {
        match self.needs {
            Needs::Nothing => true,
            Needs::Key => options.has_key(),
            Needs::Sequence => options.has_sequence(),
            Needs::Both => options.has_key() && options.has_sequence(),
        }
    }
}

#[derive(Debug)]
struct Case {
    options: Options,
    path: Path,
    scenario: &'static Scenario,
}

#[derive(Debug, PartialEq)]
struct EndState {
    effects: Vec<String>,
    claims_and_positions: String,
    replay_values: i64,
    retries: Vec<Message>,
    dead_letters: Vec<Message>,
}

impl Case {
    /// Returns how many of the call's requests contain `COMMIT`.
    async fn cut_each_commit(&self, world: &World) -> usize {
        let proxy = Proxy::start(world.database.url()).await;
        let _ = proxy.take_requests();
        let expected = self.run(world, &proxy).await;
        let requests = proxy.take_requests();
        let commits = requests.iter().filter(|request| String::from_utf8_lossy(request).contains("COMMIT")).count();

        for n in 0..commits {
            for cut in [Cut::Before("COMMIT"), Cut::After("COMMIT")] {
                proxy.cut_nth(n, cut);
                let state = self.run(world, &proxy).await;
                assert!(!proxy.is_waiting(), "{cut:?} number {n} did not happen: {self:?}");
                assert_eq!(state, expected, "{cut:?} number {n}: {self:?}");
            }
        }
        commits
    }

    /// Runs the scenario. Only its call goes through the proxy.
    async fn run(&self, world: &World, proxy: &Proxy) -> EndState {
        let mut consumer = Consumer::with_history(world, self.options, self.path, self.scenario.purged).await;
        // A new pool, because the library remembers for each pool how its batches went.
        let pool = PoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
        freeze_clock_until_cut(proxy, consumer.consume(&pool, self.scenario.call)).await;
        consumer.consume(&world.pool, &[self.scenario.further]).await;
        pool.close().await;

        EndState {
            effects: sqlx::query_scalar("SELECT id FROM effects ORDER BY id").fetch_all(&world.pool).await.unwrap(),
            claims_and_positions: testing::stored(&world.pool).await.unwrap(),
            replay_values: world.number("SELECT count(value) FROM processed_messages").await,
            retries: consumer.retries,
            dead_letters: consumer.dead_letters,
        }
    }
}

/// Keeps a busy machine from changing a batch's commits. After the cut, the library needs the clock to back off.
async fn freeze_clock_until_cut(proxy: &Proxy, call: impl Future<Output = ()>) {
    let has_cut = proxy.is_waiting();
    let mut call = pin!(maybe_done(call));
    let _clock = FrozenClock::start();
    poll_fn(|context| if has_cut && !proxy.is_waiting() { Poll::Ready(()) } else { call.as_mut().poll(context) }).await;
    resume();
    call.await;
}
