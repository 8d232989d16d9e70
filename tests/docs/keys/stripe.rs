//! The keys page's three keys for a payment provider. The options are read from the page, and the events are made up.

use std::time::Duration;

use idempotent_runtime::{Claim, KeyPart, Outcome, Template, deliver, purge};

use crate::harness::fixture::{Fixture, page, section};

// The rows of the page's table.
const EACH_EVENT: usize = 0;
const EACH_TYPE: usize = 1;
const ONE_ACTION: usize = 2;

struct Event {
    id: &'static str,
    kind: &'static str,
    object: &'static str,
    /// The order that the event names, if any.
    order: Option<&'static str>,
    /// What the handler records. Events that report one fact have the same effect.
    effect: &'static str,
}

fn event(id: &'static str, kind: &'static str, object: &'static str, effect: &'static str) -> Event {
    Event { id, kind, object, order: None, effect }
}

fn payment(id: &'static str, kind: &'static str, object: &'static str, order: &'static str) -> Event {
    Event { id, kind, object, order: Some(order), effect: order }
}

/// Builds the claim from the first options that the page gives after the start of `row`. Only the row
/// itself can state a retention.
fn claim(row: usize, event: &Event) -> Claim {
    let page = page("keys");
    let lines = section(&page, "Stripe").lines();
    let lines: Vec<_> = lines.skip_while(|line| !line.starts_with("|---")).skip(1 + row).collect();
    let rest = lines.concat();
    let option = |name: &str| rest.split_once(&format!("{name} = \"")).expect(name).1.split_once('"').unwrap().0;
    let field = |placeholder| -> &(dyn KeyPart + Sync) {
        match placeholder {
            "{event_id}" => &event.id,
            "{event_type}" => &event.kind,
            "{object_id}" => &event.object,
            "{order_id}" => &event.order,
            _ => panic!("unknown field: {placeholder}"),
        }
    };
    let fields: Vec<_> = option("key").split(':').map(field).collect();
    let claim = Claim::new("shop", Template::new(option("key"), &fields).unwrap()).unwrap().sender(option("sender"));
    if !lines[0].contains("retention = ") {
        return claim;
    }
    let days: u64 = option("retention").strip_suffix('d').unwrap().parse().unwrap();
    claim.retention(Duration::from_hours(days * 24))
}

async fn handle(db: &Fixture, row: usize, event: &Event) -> Outcome<()> {
    let insert = sqlx::query("INSERT INTO invoices (order_id) VALUES ($1)").bind(event.effect);
    deliver(&db.app, &claim(row, event), async |tx| insert.execute(&mut **tx).await.map(drop)).await.unwrap()
}

/// Delivers each event twice, with a purge after `delay` in between. Then starts afresh in the opposite order.
async fn check(row: usize, mut events: Vec<Event>, delay: &str, expected: &[&str]) {
    let db = Fixture::new().await;
    for order in ["in order", "reversed"] {
        for event in &events {
            handle(&db, row, event).await;
        }
        db.execute(&format!("UPDATE processed_messages SET expires_at = expires_at - interval '{delay}'")).await;
        purge(&db.app).await.unwrap();
        for event in &events {
            assert_eq!(handle(&db, row, event).await, Outcome::Duplicate, "{order}");
        }
        let select = sqlx::query_scalar("SELECT order_id FROM invoices ORDER BY 1");
        let effects: Vec<String> = select.fetch_all(&db.app).await.unwrap();
        assert_eq!(effects, expected, "{order}");

        db.execute("TRUNCATE invoices, processed_messages").await;
        events.reverse();
    }
}

#[tokio::test]
async fn the_events_id_runs_every_update_of_an_object() {
    let events = vec![
        event("evt_1", "customer.subscription.updated", "sub_1", "pause"),
        event("evt_2", "customer.subscription.updated", "sub_1", "resume"),
        event("evt_3", "customer.subscription.deleted", "sub_1", "stop"),
    ];
    check(EACH_EVENT, events, "29 days", &["pause", "resume", "stop"]).await;
}

#[tokio::test]
async fn the_type_and_the_object_run_each_fact_once_under_two_ids() {
    let events = vec![
        event("evt_1", "customer.subscription.created", "sub_1", "start 1"),
        event("evt_2", "customer.subscription.created", "sub_1", "start 1"),
        event("evt_3", "customer.subscription.deleted", "sub_1", "stop 1"),
        event("evt_4", "customer.subscription.created", "sub_2", "start 2"),
        event("evt_5", "charge.dispute.created", "dp_1", "hold"),
        event("evt_6", "charge.dispute.closed", "dp_1", "release"),
        event("evt_7", "charge.dispute.closed", "dp_1", "release"),
    ];
    check(EACH_TYPE, events, "29 days", &["hold", "release", "start 1", "start 2", "stop 1"]).await;
}

#[tokio::test]
async fn one_objects_id_fulfils_an_order_once_whatever_triggers_it() {
    let events = vec![
        payment("evt_1", "checkout.session.completed", "cs_1", "order 1"),
        payment("evt_2", "payment_intent.succeeded", "pi_1", "order 1"),
        payment("evt_3", "invoice.paid", "in_1", "order 1"),
        payment("", "the success page", "cs_1", "order 1"),
        payment("evt_4", "checkout.session.completed", "cs_2", "order 2"),
    ];
    check(ONE_ACTION, events, "20 years", &["order 1", "order 2"]).await;
}

#[tokio::test]
async fn an_unpaid_session_that_reaches_the_handler_uses_up_the_key() {
    let db = Fixture::new().await;
    let unpaid = payment("evt_1", "checkout.session.completed", "cs_1", "order 1");
    deliver(&db.app, &claim(ONE_ACTION, &unpaid), async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
    let paid = payment("evt_2", "checkout.session.async_payment_succeeded", "cs_1", "order 1");
    assert_eq!(handle(&db, ONE_ACTION, &paid).await, Outcome::Duplicate);
}
