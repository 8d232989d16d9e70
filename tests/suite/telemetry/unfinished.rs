//! A delivery that returns no result, because it is dropped or panics, is still logged and counted.

use std::future::pending;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::time::Duration;

use futures_util::FutureExt as _;
use idempotent_runtime::{Claim, deliver, deliver_each, join};
use servers::log;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::counters::count_outcomes;
use crate::suite::harness::{World, claim, claim_in};

/// Returns the warnings that contain `text`, without the spans around them.
fn warnings(text: &str) -> Vec<String> {
    let log = log::text();
    let lines = log.lines().filter(|line| line.contains("WARN"));
    lines.filter_map(|line| Some(line.split_once(text)?.1.to_owned())).collect()
}

/// Drops a delivery once its body has notified `has_begun`.
async fn cancel(has_begun: &Notify, delivery: impl Future) {
    tokio::select! {
        _ = Box::pin(delivery) => panic!("the delivery ended"),
        () = has_begun.notified() => {}
    }
}

#[tokio::test]
async fn a_delivery_that_is_dropped_in_its_body_is_cancelled() {
    let world = World::new().await;
    let has_begun = Notify::new();
    let stall = async || -> sqlx::Result<()> {
        has_begun.notify_one();
        pending().await
    };

    let single = count_outcomes(async {
        cancel(&has_begun, deliver(&world.pool, &claim("alone"), async |_| stall().await)).await;
        let mut tx = world.pool.begin().await.unwrap();
        cancel(&has_begun, join(&mut tx, &claim("joined"), async |_| stall().await)).await;
    });
    assert_eq!(single.await, ["2 cancelled"]);
    let logged = warnings("delivery cancelled");
    assert_eq!(logged.len(), 2, "{logged:?}");
    for (line, key) in logged.iter().zip([r#"key="alone""#, r#"key="joined""#]) {
        assert!(line.contains(r#"consumer="tests""#) && line.contains(key), "{line}");
    }

    let several = count_outcomes(async {
        let messages = vec![(claim("a"), ()), (claim("b"), ())];
        cancel(&has_begun, deliver_each(&world.pool, messages, async |_, _| stall().await)).await;
        let claims = ["c", "d", "e"].map(|key| Claim::new("tests", key));
        cancel(&has_begun, deliver_batch(&world.pool, claims, async |_, _| stall().await)).await;
    });
    assert_eq!(several.await, ["5 cancelled"]);
    assert_eq!(warnings("delivery cancelled").len(), 2, "{}", log::text());
}

#[tokio::test]
async fn other_deliveries_are_not_cancelled() {
    let world = World::new().await;
    let counts = count_outcomes(async {
        // This one is dropped while it waits for its claim.
        let mut holder = world.pool.begin().await.unwrap();
        claim_in(&mut holder, &claim("held")).await.unwrap();
        timeout(Duration::from_millis(50), Box::pin(world.deliver("held"))).await.unwrap_err();
        holder.rollback().await.unwrap();

        for result in [Err(sqlx::Error::RowNotFound), Ok(()), Ok(())] {
            let _ = deliver(&world.pool, &claim("m"), async |_| result).await;
        }
        let mut tx = world.pool.begin().await.unwrap();
        join(&mut tx, &claim("joined"), async |_| sqlx::Result::<()>::Ok(())).await.unwrap();
    });
    assert_eq!(counts.await, ["1 duplicate", "1 failed", "3 processed"]);
    assert_eq!(warnings("delivery cancelled"), [""; 0]);
}

#[tokio::test]
async fn a_panic_is_a_failure() {
    let world = World::new().await;
    // Unlike `panic!`, this prints nothing.
    let panic = || -> sqlx::Result<()> { resume_unwind(Box::new(())) };
    let counts = count_outcomes(async {
        AssertUnwindSafe(deliver(&world.pool, &claim("alone"), async |_| panic())).catch_unwind().await.unwrap_err();
        let claims = (0..3).map(|id| Claim::new("tests", id));
        let batch = deliver_batch(&world.pool, claims, async |_, index| if index == 1 { panic() } else { Ok(()) });
        AssertUnwindSafe(batch).catch_unwind().await.unwrap_err();
        let mut tx = world.pool.begin().await.unwrap();
        AssertUnwindSafe(join(&mut tx, &claim("joined"), async |_| panic())).catch_unwind().await.unwrap_err();
    });
    assert_eq!(counts.await, ["3 failed", "2 processed"]);
    let logged = warnings("delivery failed");
    assert_eq!(logged.iter().filter(|line| line.contains("panicked")).count(), 3, "{logged:?}");
}
