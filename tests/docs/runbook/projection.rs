//! The steps for rebuilding a projection.

use std::assert_matches;
use std::ops::Range;
use std::time::Duration;

use idempotent_runtime::{Claim, Error, Ties, UnixSeconds, deliver, idempotent, join};
use sqlx::{Executor as _, PgTransaction};

use crate::changing::{DAY, PROCESSED, claim, days_ago, run};
use crate::harness::fixture::{Fixture, app_url, recipe};

fn reset() -> String {
    recipe("runbook", "Rebuild a projection", 0)
}

#[idempotent(
    consumer = "reports.balances",
    key = "{offset}",
    sequence(entity = "{partition}", number = "offset", ties = "skip")
)]
async fn project(tx: &mut PgTransaction<'_>, partition: i32, offset: i64, cents: i64) -> sqlx::Result<()> {
    let add = "INSERT INTO accounts VALUES (1, $1) ON CONFLICT (id) DO UPDATE SET cents = accounts.cents + $1";
    sqlx::query(add).bind(cents).execute(&mut **tx).await.map(drop)
}

#[tokio::test]
async fn a_rebuild_with_a_raised_retention_runs_old_events_and_rejects_a_future_one() {
    let db = Fixture::new().await;
    let event = |id: &str, time: UnixSeconds| {
        claim("reports.balances", id)
            .sequence(7, time)
            .ties(Ties::Skip)
            .occurred_at(time)
            .retention(Duration::from_secs(400 * DAY))
    };
    assert_eq!(run(&db.app, event("old", days_ago(365))).await.unwrap(), PROCESSED);
    let error = run(&db.app, event("future", UnixSeconds(days_ago(100).0 * 10))).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FutureTimestamp { .. }), "{error}");
    assert_eq!(run(&db.app, event("later", days_ago(1))).await.unwrap(), PROCESSED);
}

#[tokio::test]
async fn a_reset_rebuilds_one_projection_and_leaves_other_consumers_alone() {
    let reset = reset();
    let db = Fixture::new().await;
    let other = Claim::new("reports.other", 0).unwrap().sequence(0, 0).ties(Ties::Skip);
    deliver(&db.app, &other, async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
    let read_stream = async |cents| {
        for offset in [0, 1, 1, 2] {
            project(&db.app, 0, offset, cents).await.unwrap();
        }
    };
    read_stream(1).await;
    read_stream(100).await;
    assert_eq!(db.count("accounts WHERE cents = 3").await, 1);

    // A reset that cannot empty the projection must keep the claims too.
    db.execute("CREATE TABLE cards (account bigint REFERENCES accounts); INSERT INTO cards VALUES (1)").await;
    assert!(servers::psql(db.database.url(), &reset).contains("violates foreign key"));
    read_stream(100).await;
    assert_eq!(db.count("accounts WHERE cents = 3").await, 1);
    db.execute("DROP TABLE cards").await;

    assert_eq!(servers::psql(&app_url(db.database.url()), &format!("\\set AUTOCOMMIT off\n{reset}")), "");
    read_stream(100).await;
    assert_eq!(db.count("accounts WHERE cents = 300").await, 1);
    assert_eq!(db.count("processed_messages WHERE consumer = 'reports.other'").await, 1);
    assert_eq!(db.count("processed_messages_positions WHERE consumer = 'reports.other'").await, 1);
}

/// A projection with `join`.
async fn count_event(tx: &mut PgTransaction<'_>, offset: i64) -> sqlx::Result<()> {
    let add = "INSERT INTO accounts VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET cents = accounts.cents + 1";
    join(tx, &claim("reports.balances", offset), async |tx| sqlx::query(add).execute(&mut **tx).await).await.map(drop)
}

#[tokio::test]
async fn a_joined_projection_is_rebuilt_by_calling_it_directly() {
    let db = Fixture::new().await;
    let consume = async |length: i64| {
        for offset in 0..length {
            let position = Claim::in_sequence("reports.offsets", 0, offset).unwrap();
            deliver(&db.app, &position, async |tx| count_event(tx, offset).await).await.unwrap();
        }
    };
    consume(3).await;
    db.execute(&reset()).await;
    consume(3).await;
    assert_eq!(db.count("accounts").await, 0);

    // The rebuild starts again once, and reads past the consumer's position.
    for offset in (0..2).chain(0..4) {
        let mut tx = db.app.begin().await.unwrap();
        count_event(&mut tx, offset).await.unwrap();
        tx.commit().await.unwrap();
    }
    consume(5).await;
    assert_eq!(db.count("accounts WHERE cents = 5").await, 1);
}

#[tokio::test]
async fn the_separate_reader_must_reach_the_last_applied_event() {
    // The consumer has applied five events, and has committed the offsets of three.
    let (applied, committed) = (5, 3);
    for (read, projected) in [(committed, 5), (applied, 7)] {
        let db = Fixture::new().await;
        let consume = async |offsets: Range<i64>| {
            for offset in offsets {
                let event = claim("reports.events", offset);
                deliver(&db.app, &event, async |tx| count_event(tx, offset).await).await.unwrap();
            }
        };
        consume(0..applied).await;

        db.execute(&reset()).await;
        // The reader is interrupted once, and starts again.
        for offset in (0..2).chain(0..read) {
            let mut tx = db.app.begin().await.unwrap();
            count_event(&mut tx, offset).await.unwrap();
            tx.commit().await.unwrap();
        }
        consume(committed..7).await;
        assert_eq!(db.count(&format!("accounts WHERE cents = {projected}")).await, 1, "after reading {read}");
    }
}

#[tokio::test]
async fn rebuilding_a_joined_projection_does_not_rerun_the_handler_around_it() {
    let db = Fixture::new().await;
    let project = async |tx: &mut PgTransaction<'_>, offset: i64| {
        let add = "INSERT INTO accounts VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET cents = accounts.cents + 1";
        join(tx, &claim("reports.balances", offset), async |tx| tx.execute(add).await).await
    };
    let pay = "INSERT INTO payments (cents) VALUES (1)";
    let consume = async |start: i64, end: i64| {
        for offset in start..end {
            let body = async |tx: &mut PgTransaction<'_>| project(tx, offset).await.and(tx.execute(pay).await);
            deliver(&db.app, &claim("billing.events", offset), body).await.unwrap();
        }
    };
    consume(0, 3).await;
    db.purge_after_days(8).await;
    consume(3, 5).await;

    db.execute(&reset()).await;
    for offset in 0..6 {
        let mut tx = db.app.begin().await.unwrap();
        project(&mut tx, offset).await.unwrap();
        tx.commit().await.unwrap();
    }
    consume(4, 7).await;
    assert_eq!(db.count("payments").await, 7);
    assert_eq!(db.count("accounts WHERE cents = 7").await, 1);
}
