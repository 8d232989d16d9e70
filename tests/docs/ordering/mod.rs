//! The listings of the page on ordering, under the restricted account.

mod numbers;
mod sagas;

use idempotent_runtime::{Claim, deliver};

use crate::harness::fixture::Fixture;
use crate::runbook::listings::Repair;

include_page!("ordering");

enum Event {
    OrderChanged(Order),
    Paid { id: String, cents: i64 },
}

#[idempotent(key = "{id}")]
async fn add_payment(tx: &mut PgTransaction<'_>, id: &str, cents: i64) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO payments (cents) VALUES ($1)").bind(cents).execute(&mut **tx).await?;
    Ok(())
}

async fn on_event(pool: &sqlx::PgPool, event: &Event) -> sqlx::Result<idempotent_runtime::Outcome<()>> {
    match event {
        Event::OrderChanged(order) => update_order(pool, order).await,
        Event::Paid { id, cents } => add_payment(pool, id, *cents).await,
    }
}

#[tokio::test]
async fn the_newest_version_wins() {
    let db = Fixture::new().await;
    for (version, status) in [(1, "open"), (3, "shipped"), (2, "paid")] {
        update_order(&db.app, &Order { id: "7".to_owned(), version, status: status.to_owned() }).await.unwrap();
    }
    assert_eq!(db.count("orders WHERE status = 'shipped'").await, 1);
}

#[tokio::test]
async fn each_kind_of_event_gets_the_outcome_of_its_own_handler() {
    let db = Fixture::new().await;
    let changed =
        |version: i64| Event::OrderChanged(Order { id: "7".to_owned(), version, status: version.to_string() });
    let paid = |id: &str| Event::Paid { id: id.to_owned(), cents: 500 };
    db.execute("ALTER TABLE payments ADD CONSTRAINT refuse CHECK (false)").await;
    on_event(&db.app, &paid("a")).await.unwrap_err();
    db.execute("ALTER TABLE payments DROP CONSTRAINT refuse").await;

    for (event, expected) in [
        (changed(3), "processed"),
        (paid("b"), "processed"),
        (changed(2), "stale"),
        (paid("a"), "processed"),
        (paid("b"), "duplicate"),
    ] {
        assert_eq!(on_event(&db.app, &event).await.unwrap().as_str(), expected);
    }
    assert_eq!((db.count("orders WHERE status = '3'").await, db.count("payments").await), (1, 2));
}

#[tokio::test]
async fn an_early_entry_runs_when_it_is_redelivered() {
    let db = Fixture::new().await;
    for (version, is_ok) in [(1, true), (3, false), (2, true), (3, true), (2, true)] {
        assert_eq!(book_entry(&db.app, &Entry { account: 7, version, cents: version }).await.is_ok(), is_ok);
    }
    assert_eq!((db.count("payments").await, db.count("payments WHERE cents = id").await), (3, 3));
}

#[tokio::test]
async fn a_restart_after_a_purge_does_not_rerun_copies_of_events() {
    let db = Fixture::new().await;
    let topic = "eu/order-events";
    for expected in [None, Some(4)] {
        let pool = db.app.clone();
        let start = tokio::spawn(async move { next_offset(&pool, topic, 0).await }).await.unwrap().unwrap();
        assert_eq!(start, expected);
        for (offset, id) in (0..).zip(["a", "b", "a", "b"]) {
            if offset == 2 {
                // The producer's second copies are read much later.
                db.purge_after_days(29).await;
            }
            let record = Record { topic: topic.to_owned(), partition: 0, offset, event_id: id.to_owned(), cents: 5 };
            on_record(&db.app, &record).await.unwrap();
        }
        assert_eq!(db.count("payments").await, 2);
        db.execute("DELETE FROM processed_messages").await;
    }
}

#[tokio::test]
async fn an_existing_consumer_resumes_at_its_committed_offsets() {
    let db = Fixture::new().await;
    // The old consumer had applied some, none and all of a partition's 110 records.
    for (partition, committed) in [(0, 100), (1, 0), (2, 110)] {
        let entity = Template::new("{topic}/{partition}", &[&"eu.order-events", &partition]).unwrap();
        let position = Claim::in_sequence("billing.offsets", entity, committed - 1).unwrap();
        deliver(&db.app, &position, async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
        assert_eq!(next_offset(&db.app, "eu.order-events", partition).await.unwrap(), Some(committed));

        for offset in (0..110).chain((0..110).rev()) {
            let (topic, event_id) = ("eu.order-events".to_owned(), format!("{partition}:{offset}"));
            on_record(&db.app, &Record { topic, partition, offset, event_id, cents: offset }).await.unwrap();
        }
        let applied = "WITH applied AS (DELETE FROM payments RETURNING *) SELECT cents FROM applied ORDER BY id";
        let applied: Vec<i64> = sqlx::query_scalar(applied).fetch_all(&db.app).await.unwrap();
        assert_eq!(applied, (committed..110).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn a_rerun_needs_the_runbooks_steps_for_the_joined_handler_too() {
    let db = Fixture::new().await;
    let partition = Template::new("{topic}/{partition}", &[&"t", &0]).unwrap();
    let position = Claim::in_sequence("billing.offsets", partition, 4).unwrap();
    let payment = Claim::new("billing.payments", "evt_123").unwrap();
    let record = Record { topic: "t".to_owned(), partition: 0, offset: 5, event_id: "evt_123".to_owned(), cents: 5 };
    on_record(&db.app, &record).await.unwrap();
    db.execute("DELETE FROM payments").await;

    for (deletes_inner_claim, payments) in [(false, 0), (true, 1)] {
        let mut repair = Repair::begin(&db.app).await;
        if deletes_inner_claim {
            repair.delete_claim("billing.payments", &payment).await.unwrap();
        }
        repair.set_position("billing.offsets", &position, Some(5), 4).await.unwrap();
        repair.commit().await;
        assert!(on_record(&db.app, &record).await.unwrap().is_processed());
        assert_eq!(db.count("payments").await, payments);
    }
}
