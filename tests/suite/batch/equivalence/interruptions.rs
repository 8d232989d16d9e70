//! Handlers that panic, abandon a statement or lose their transaction.

use std::cell::Cell;
use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::time::{Duration, Instant};

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use idempotent_runtime::position_of;
use servers::{FrozenClock, eventually};
use sqlx::{Connection as _, Executor as _, MySqlConnection};
use tokio::time::{advance, pause, resume};

use super::comparison::{Comparison, DATABASE, ForeignKey, Shop, is_lost, label, list};
use super::script::Step::{
    AbandonBegin, AbandonCopy, AbandonPrepare, AbandonQuery, Catch, Fail, Join, Nested, OnFirstRun, Panic, Sql,
    TakeItem, Write,
};
use super::script::{INSERT_ORPHAN, Message, Step, VIOLATE_UNIQUE};

/// Returns the good messages `a` and `b`, and at `index` the message `bad`.
fn among_good_messages(index: usize, steps: &[Step]) -> Vec<Message> {
    let mut messages = vec![Message::good("a"), Message::good("b")];
    messages.insert(index, Message::new("bad", steps));
    messages
}

async fn assert_good_messages_committed(shop: &Shop, context: &str) {
    for key in ["a", "b"] {
        assert_eq!(shop.effects_of(key).await, 1, "effects of {key}\n{context}");
        assert!(shop.deliver(&Message::good(key)).await.unwrap().is_duplicate(), "{key}\n{context}");
    }
    shop.world.assert_pool_is_healthy(context).await;
}

/// Returns the key of the message whose panic reached the caller.
async fn expect_panic(shop: &Shop, messages: &[Message]) -> String {
    let payload = AssertUnwindSafe(shop.deliver_batch(messages)).catch_unwind().await.unwrap_err();
    *payload.downcast().unwrap()
}

#[tokio::test]
async fn panic_resumes_after_the_other_messages_commit() {
    let shop = Shop::new(ForeignKey::Immediate).await;
    for steps in [
        vec![Panic],
        vec![Write, Panic],
        vec![Nested(vec![Write, Panic])],
        vec![Join(1, vec![Write, Panic])],
        vec![Write, Catch(vec![Sql(VIOLATE_UNIQUE)]), Panic],
    ] {
        for index in 0..3 {
            shop.reset().await;
            let messages = among_good_messages(index, &steps);
            for _ in 0..2 {
                assert_eq!(expect_panic(&shop, &messages).await, "bad");
                assert_eq!((shop.world.effects().await, shop.world.claims().await), (2, 2), "{}", list(&messages));
            }
            assert_good_messages_committed(&shop, &list(&messages)).await;
        }
    }
}

#[tokio::test]
async fn first_of_several_panics_resumes() {
    let shop = Shop::new(ForeignKey::Immediate).await;
    let messages = [
        Message::new("first", [TakeItem, Panic]),
        Message::new("a", [TakeItem, Write]),
        Message::new("failing", [Write, Fail]),
        Message::new("second", [Write, Panic]),
        Message::good("b"),
    ];
    assert_eq!(expect_panic(&shop, &messages).await, "first");
    assert_good_messages_committed(&shop, &list(&messages)).await;
    assert_eq!((shop.world.effects().await, shop.world.claims().await), (2, 2));
}

#[tokio::test]
async fn panic_holds_back_its_entity() {
    let shop = Shop::new(ForeignKey::Immediate).await;
    let messages = [
        Message::good("before").offset(0, 1),
        Message::new("bad", [Write, Panic]).offset(0, 2),
        Message::good("after").offset(0, 3),
        Message::good("other").offset(1, 1),
    ];
    assert_eq!(expect_panic(&shop, &messages).await, "bad");
    for entity in ["0", "1"] {
        assert_eq!(position_of(&shop.world.pool, "tests", "", entity).await.unwrap(), Some(1));
    }
    assert_eq!(shop.world.effects().await, 2);

    // Delivered one at a time, only that message panics, and the one that it held back runs.
    assert!(!shop.deliver(&messages[0]).await.unwrap().is_processed());
    AssertUnwindSafe(shop.deliver(&messages[1])).catch_unwind().await.unwrap_err();
    assert!(shop.deliver(&messages[2]).await.unwrap().is_processed());
    assert_eq!(shop.world.effect_ids().await, ["after", "before", "other"]);
}

#[tokio::test]
async fn abandoned_statement_does_not_keep_its_neighbours_from_committing() {
    let shop = Shop::new(ForeignKey::Immediate).await;
    let mut ways = vec![AbandonQuery("SELECT id FROM effects"), AbandonQuery("SELECT id FROM missing")];
    if DATABASE == "PostgreSQL" {
        ways.push(AbandonCopy);
    }
    for abandon in ways {
        for steps in [vec![Write, abandon.clone()], vec![Write, abandon.clone(), Fail]] {
            for index in 0..3 {
                assert_neighbours_commit(&shop, index, &steps).await;
            }
        }
    }
}

#[tokio::test]
async fn abandoned_prepare_does_not_keep_its_neighbours_from_committing() {
    let shop = Shop::new(ForeignKey::Immediate).await;
    for index in 0..3 {
        assert_neighbours_commit(&shop, index, &[Write, AbandonPrepare]).await;
    }
}

async fn assert_neighbours_commit(shop: &Shop, index: usize, steps: &[Step]) {
    shop.reset().await;
    let messages = among_good_messages(index, steps);
    let woken_at = Cell::new(Instant::now());
    let mut results = tokio::select! {
        results = record_wakeups(shop.deliver_batch(&messages), &woken_at) => results,
        () = skip_reply_timeouts(shop, &woken_at), if DATABASE == "MySQL" => panic!("the batch hangs\n{}", list(&messages)),
    };
    let context = format!("{results:?}\n{}", list(&messages));
    let own = results.remove(index);
    assert!(results.iter().all(Result::is_ok), "{context}");
    assert_good_messages_committed(shop, &context).await;

    if label(&own) == "retry" {
        shop.deliver(&Message::good("bad")).await.unwrap();
    }
    assert_eq!(shop.effects_of("bad").await, 1, "{context}");
}

/// Runs `future`, and keeps the real time at which it was last woken in `woken_at`.
async fn record_wakeups<T>(future: impl Future<Output = T>, woken_at: &Cell<Instant>) -> T {
    let mut future = pin!(future);
    let recorded = poll_fn(|context| {
        woken_at.set(Instant::now());
        future.as_mut().poll(context)
    });
    // Unlike `select!`, this does not poll a future when something else wakes the task.
    FuturesUnordered::from_iter([recorded]).next().await.unwrap()
}

/// Moves the clock on, by up to ten minutes, while sqlx waits for a reply from an idle MySQL server.
///
/// The batch must be idle too. A busy server still lists a session that the batch has closed, and moving the clock
/// then would time out the batch's next login.
async fn skip_reply_timeouts(shop: &Shop, woken_at: &Cell<Instant>) {
    let idle_sessions = "
        SELECT id FROM information_schema.processlist WHERE db = database() AND command = 'Sleep' AND time > 1";
    let mut connection = MySqlConnection::connect(shop.world.database.url()).await.unwrap();
    // Small steps let the timeouts fire in their usual order.
    for _ in 0..600 {
        // One is the test's observer, and the other the pool's only connection.
        let is_stalled = async || {
            connection.fetch_all(idle_sessions).await.unwrap().len() == 2 && woken_at.get().elapsed().as_secs() >= 1
        };
        eventually("the batch ends or stalls", is_stalled).await;
        pause();
        advance(Duration::from_secs(1)).await;
        resume();
    }
}

/// After the end, the body's write may autocommit. A second run would double it.
#[tokio::test]
async fn body_that_outlives_its_transaction_is_not_run_again() {
    let shop = Shop::new(ForeignKey::Immediate).await;
    let end = match DATABASE {
        "SQLite" => Catch(vec![Sql("INSERT OR ROLLBACK INTO effects VALUES (NULL)")]),
        _ => AbandonBegin,
    };
    for rest in [vec![Write], vec![Nested(vec![Write])], vec![Write, OnFirstRun(vec![Fail])]] {
        let steps = [vec![OnFirstRun(vec![end.clone()])], rest].concat();
        shop.reset().await;
        let alone = shop.deliver(&Message::new("bad", steps.clone())).await;
        let effects_alone = shop.effects_of("bad").await;
        assert_eq!(label(&alone) == "dead letter", is_lost(&alone), "{alone:?}");

        for index in 0..3 {
            shop.reset().await;
            let messages = among_good_messages(index, &steps);
            let mut results = shop.deliver_batch(&messages).await;
            let context = format!("alone: {alone:?}\nin a batch: {results:?}\n{}", list(&messages));
            let own = results.remove(index);
            assert_eq!(results.iter().map(label).collect::<Vec<_>>(), ["processed"; 2], "{context}");
            assert_good_messages_committed(&shop, &context).await;

            let effects = shop.effects_of("bad").await;
            let allowed = if own.is_ok() { 1..=1 } else { 0..=effects_alone };
            assert!(allowed.contains(&effects), "{effects} effects\n{context}");
            // On PostgreSQL, a shared transaction survives the cancelled `begin()`, and then nothing has committed.
            let is_contained = DATABASE == "PostgreSQL" && effects == 0;
            assert_eq!(label(&own) == "dead letter", label(&alone) == "dead letter" && !is_contained, "{context}");
            assert!(is_lost(&own) || !is_lost(&alone), "{context}");
        }
    }
}

/// Only on PostgreSQL does the failed statement make the `begin()` fail.
#[tokio::test]
async fn a_shared_transaction_keeps_nothing_that_follows_a_failed_begin() {
    let fail_begin = Catch(vec![Nested(vec![Catch(vec![Sql(VIOLATE_UNIQUE)]), Catch(vec![Nested(vec![Write])])])]);
    for last in [Write, Sql(INSERT_ORPHAN)] {
        let comparison = Comparison::new(ForeignKey::Deferred).await;
        let _clock = FrozenClock::start();
        let labels = comparison.check(&among_good_messages(1, &[Write, fail_begin.clone(), last])).await;
        resume();
        if DATABASE == "PostgreSQL" {
            assert_eq!(labels, ["processed", "retry", "processed"]);
            assert_eq!(comparison.batched.effects_of("bad").await, 0);
        }
    }
}
