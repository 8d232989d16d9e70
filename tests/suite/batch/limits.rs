//! `batch`: how many messages share a transaction, for how long, and which of them a failure holds back.

use std::assert_matches;
use std::cell::Cell;
use std::time::Duration;

use idempotent_runtime::{Claim, Error};
use servers::FrozenClock;
use sqlx::Database as _;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{advance, resume};

use crate::Db;
use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::results::labels;
use crate::suite::harness::{World, claim};

/// A unit test has SQLite's limit, which would take seconds to reach here.
#[tokio::test]
async fn a_thousand_messages_share_a_transaction_and_more_on_sqlite() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    let claims = (0..1_001).map(|id| Claim::new("tests", id));
    let batch = deliver_batch(&world.pool, claims, async |_, index| -> sqlx::Result<i64> {
        Ok(if index < 999 { 0 } else { world.claims().await })
    });
    let last_two = Box::pin(batch).await.unwrap().split_off(999);
    let committed_before: Vec<_> = last_two.into_iter().map(|result| result.unwrap().value().unwrap()).collect();
    assert_eq!(committed_before, if Db::NAME == "SQLite" { [0, 0] } else { [0, 1_000] });
}

#[tokio::test]
async fn a_shared_run_is_cancelled_after_two_seconds() {
    for (millis, is_cancelled) in [(1_998, false), (2_002, true)] {
        let world = World::new().await;
        let _clock = FrozenClock::start();
        let (finish, finished) = oneshot::channel();
        let first_run = Cell::new(Some(finish));
        let batch = deliver_batch(&world.pool, [Ok(claim("a")), Ok(claim("b"))], async |_, _| {
            if let Some(finish) = first_run.take() {
                advance(Duration::from_millis(millis)).await;
                yield_now().await;
                finish.send(()).unwrap();
            }
            Ok(())
        });
        let (results, ()) = tokio::join!(Box::pin(batch), async {
            assert_eq!(finished.await.is_err(), is_cancelled, "after {millis} ms");
            resume();
        });
        assert_eq!(labels(&results.unwrap()), ["processed"; 2]);
    }
}

#[tokio::test]
async fn a_failure_holds_back_only_the_later_messages_of_its_own_entity() {
    const FAILING: usize = 1;
    let table = [
        (claim("a").sequence("order", 1), "processed"),
        (claim("b").sequence("order", 2), "failed"),
        (claim("c").sequence("order", 3), "PredecessorFailed"),
        (claim("d").sequence("other", 3), "processed"),
        (claim("e").sequence("order", 3).sender("other"), "processed"),
        (Claim::in_sequence("tests.other", "order", 3).unwrap(), "processed"),
        (claim("f"), "processed"),
        (claim("g").sequence("order", 4), "PredecessorFailed"),
        (claim("h").sequence("", 1), "MissingKey"),
        (claim("i").sequence("", 2), "MissingKey"),
        (claim("j").sequence("ledger", 0).consecutive_from(1), "BelowFirstNumber"),
        (claim("k").sequence("ledger", 1).consecutive_from(1), "processed"),
    ];
    let world = World::new().await;
    let claims = table.iter().map(|(claim, _)| Ok(claim.clone()));
    let batch = deliver_batch(&world.pool, claims, async |_, index| match index {
        FAILING => Err(sqlx::Error::RowNotFound),
        _ => Ok(()),
    });
    let results = Box::pin(batch).await.unwrap();
    assert_eq!(labels(&results), table.map(|(_, expected)| expected));
    let error = results[7].as_ref().unwrap_err();
    assert_matches!(Error::find(error), Some(Error::PredecessorFailed { index: FAILING, .. }), "{error}");
}
