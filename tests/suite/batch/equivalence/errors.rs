//! A message gets only the error that it would get alone.

use std::assert_matches;

use super::comparison::{Comparison, DATABASE, ForeignKey};
use super::script::Step::{Catch, Fail, Join, Nested, OnFirstRun, OnLaterRuns, Reject, Sql, TakeItem, Write};
use super::script::{INSERT_ORPHAN, Message, RESTOCK, VIOLATE_UNIQUE};

#[tokio::test]
async fn order_that_cannot_commit_leaves_the_last_item_to_the_next() {
    let comparison = Comparison::new(ForeignKey::Deferred).await;
    for take in [TakeItem, Sql("UPDATE stock SET items = items - 1 /*! LIMIT 1 */"), Join(1, vec![TakeItem])] {
        for between in [0, 1, 5] {
            comparison.reset().await;
            let mut messages = vec![Message::new("broken", [take.clone(), Sql(INSERT_ORPHAN)])];
            messages.extend((0..between).map(|id| Message::good(&id.to_string())));
            messages.push(Message::new("valid", [take.clone()]));
            let labels = comparison.check(&messages).await;
            assert_eq!([labels[0], labels[between + 1]], ["retry", "processed"]);
            assert_eq!(comparison.batched.world.number("SELECT items FROM stock").await, 0);
        }
    }
}

#[tokio::test]
async fn order_that_fails_when_run_again_leaves_the_last_item_to_the_next() {
    let comparison = Comparison::new(ForeignKey::Immediate).await;
    let messages = [Message::new("flaky", [TakeItem, OnLaterRuns(vec![Fail])]), Message::new("valid", [TakeItem])];
    comparison.check(&messages).await;
    assert_eq!(comparison.batched.world.number("SELECT items FROM stock").await, 0);
}

#[tokio::test]
async fn stock_that_cannot_commit_is_not_sold() {
    let messages = [
        Message::new("broken", [Sql(RESTOCK), Sql(INSERT_ORPHAN)]),
        Message::new("first", [TakeItem]),
        Message::new("second", [TakeItem]),
    ];
    assert_eq!(
        Comparison::new(ForeignKey::Deferred).await.check(&messages).await,
        ["retry", "processed", "dead letter"]
    );
}

#[tokio::test]
async fn later_message_does_not_repair_a_deferred_violation() {
    let messages = [
        Message::new("order", [Sql(INSERT_ORPHAN)]),
        Message::new("customer", [Sql("INSERT INTO customers VALUES (404)")]),
    ];
    assert_eq!(Comparison::new(ForeignKey::Deferred).await.check(&messages).await, ["retry", "processed"]);
}

#[tokio::test]
async fn caught_violation_among_nested_transactions_affects_only_its_message() {
    let comparison = Comparison::new(ForeignKey::Immediate).await;
    for nested in [Nested(vec![Write]), Catch(vec![Nested(vec![Write, Fail])]), Join(1, vec![Nested(vec![Write])])] {
        for violating in 0..3 {
            comparison.reset().await;
            let mut messages = ["a", "b", "c"].map(|key| Message::new(key, [nested.clone(), Write]));
            messages[violating].steps.push(Catch(vec![Sql(VIOLATE_UNIQUE)]));
            let mut expected = ["processed"; 3];
            if DATABASE == "PostgreSQL" {
                expected[violating] = "retry";
            }
            assert_eq!(comparison.check(&messages).await, expected);
        }
    }
}

/// A consumer moves past a dead letter, and would skip the offset before it.
#[tokio::test]
async fn dead_letter_never_follows_an_unfinished_offset() {
    let comparison = Comparison::new(ForeignKey::Immediate).await;
    for flaky in [OnLaterRuns, OnFirstRun] {
        for failure in [Fail, Sql(VIOLATE_UNIQUE), Sql(INSERT_ORPHAN)] {
            comparison.reset().await;
            let messages = [
                Message::new("five", [Write, flaky(vec![failure])]).offset(0, 5),
                Message::new("six", [Reject]).offset(0, 6),
                Message::good("other").offset(1, 1),
            ];
            let labels = comparison.check(&messages).await;
            assert_matches!(labels[..2], ["processed", "dead letter"] | ["retry", "held back"], "{labels:?}");
        }
    }
}

#[tokio::test]
async fn fingerprint_mismatch_does_not_hold_back_its_entity() {
    let messages = [
        Message::good("a").sequence(0, 1).fingerprint(1),
        Message::good("a").sequence(0, 2).fingerprint(2),
        Message::good("b").sequence(0, 3).fingerprint(3),
    ];
    assert_eq!(
        Comparison::new(ForeignKey::Immediate).await.check(&messages).await,
        ["processed", "dead letter", "processed"]
    );
}
