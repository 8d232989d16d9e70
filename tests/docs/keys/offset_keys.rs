//! The guide's keys for Kafka records, and its steps for a recreated topic.

use std::ops::Range;

use idempotent_runtime::{Claim, Template, deliver, join};
use sqlx::PgTransaction;

use crate::harness::fixture::{Fixture, code_spans, page, recipe, section};

/// Their names differ only where `LIKE` or a prefix would take one for another.
const TOPICS: [&str; 3] = ["eu_orders", "eu-orders", "eu_orders2"];

fn key_of_the_second_handler() -> String {
    let page = page("ordering");
    let key = code_spans(section(&page, "A record that fails")).find(|code| code.contains("{record.offset}"));
    key.unwrap().trim_matches('"').to_owned()
}

/// Delivers records of partition 0 as the ordering page's two handlers do, with `key` on the second.
async fn read(db: &Fixture, key: &str, topic: &str, offsets: Range<i64>) {
    for offset in offsets {
        let entity = Template::new("{record.topic}/{record.partition}", &[&topic, &0]).unwrap();
        let position = Claim::in_sequence("billing.offsets", entity, offset).unwrap();
        let claim = Claim::new("billing.payments", Template::new(key, &[&topic, &0, &offset]).unwrap()).unwrap();
        let book_payment = async |tx: &mut PgTransaction<'_>| {
            sqlx::query("INSERT INTO payments (cents) VALUES (1)").execute(&mut **tx).await
        };
        deliver(&db.app, &position, async |tx| join(tx, &claim, book_payment).await).await.unwrap();
    }
}

#[tokio::test]
async fn the_same_offset_of_two_topics_takes_effect_in_each() {
    let key = key_of_the_second_handler();
    let db = Fixture::new().await;
    for _ in 0..2 {
        read(&db, &key, "orders", 0..1).await;
        read(&db, &key, "refunds", 0..1).await;
        assert_eq!(db.count("payments").await, 2, "{key}");
        // The claims alone must recognise the second round.
        db.execute("DELETE FROM processed_messages_positions").await;
    }
}

#[tokio::test]
async fn the_steps_for_a_recreated_topic_skip_nothing_and_leave_other_topics_alone() {
    let reset = recipe("ordering", "A recreated topic", 0);
    let key = key_of_the_second_handler();
    let db = Fixture::new().await;
    for topic in TOPICS {
        read(&db, &key, topic, 0..3).await;
    }
    db.execute(&reset.replace("orders", TOPICS[0])).await;
    let positions = db.count("processed_messages_positions WHERE consumer <> ''").await;
    assert_eq!((positions, db.count("processed_messages").await), (2, 6));

    read(&db, &key, TOPICS[0], 0..5).await;
    assert_eq!(db.count("payments").await, 3 * 3 + 5, "{key}");
}

/// The producer has written one event at offsets 7 and 8.
#[tokio::test]
async fn only_an_id_in_the_body_recognises_a_producers_retry() {
    let db = Fixture::new().await;
    read(&db, &key_of_the_second_handler(), "orders", 7..9).await;
    assert_eq!(db.count("payments").await, 2);

    let page = page("keys");
    let row = section(&page, "Choose a key").lines().find(|line| line.contains("{record.")).unwrap();
    let key = code_spans(row).find_map(|code| code.strip_prefix("key = ")).unwrap().split('"').nth(1).unwrap();
    for (offset, runs) in [("7", true), ("8", false)] {
        let key = key.replace("{record.event_id}", "evt_1").replace("{record.offset}", offset);
        assert!(!key.contains('{'), "{key}");
        let claim = Claim::new("billing.payments", key).unwrap();
        assert_eq!(deliver(&db.app, &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap().is_processed(), runs);
    }
}
