//! The code of the batches page.

mod chunks;

use std::assert_matches;

use idempotent_runtime::deliver_each;
use sqlx::Executor as _;

use crate::harness::fixture::Fixture;

include_page!("batches");

async fn with_repairs() -> Fixture {
    let db = Fixture::new().await;
    db.execute("CREATE TABLE repairs (account bigint, number bigint, error text)").await;
    db.execute("GRANT INSERT ON repairs TO app").await;
    db
}

async fn store_for_repair(pool: &PgPool, entry: &Entry, error: &sqlx::Error) {
    let insert = sqlx::query("INSERT INTO repairs VALUES ($1, $2, $3)");
    insert.bind(entry.account).bind(entry.number).bind(error.to_string()).execute(pool).await.unwrap();
}

fn credits() -> Vec<Credit> {
    let credit = |id: &str, account| Credit { id: id.to_owned(), account, cents: 5 };
    vec![credit("a", 3), credit("b", 2), credit("c", 1), credit("a", 3)]
}

fn entry(account: i64, number: i64, amount: &str) -> Entry {
    Entry { account, number, amount: amount.to_owned() }
}

#[tokio::test]
async fn batches_skip_duplicates_and_commit_around_a_failure() {
    let db = Fixture::new().await;
    db.execute("INSERT INTO accounts VALUES (1, 0), (3, 0)").await;
    for _ in 0..2 {
        on_messages(&db.app, credits()).await.unwrap();
        import_payments(&db.app, credits()).await.unwrap();
    }
    assert!(grant_credit(&db.app, &credits()[0]).await.unwrap().is_duplicate());
    assert_eq!(db.count("accounts WHERE cents = 5").await, 2);
    assert_eq!(db.count("payments").await, 3);
}

#[tokio::test]
async fn an_entry_that_cannot_run_costs_no_later_message_of_its_entity() {
    let db = with_repairs().await;
    let mut first = vec![entry(1, 1, "bad"), entry(1, 2, "5"), entry(1, 3, "bad"), entry(1, 4, "5")];
    finish_chunk(&db.app, &mut first).await.unwrap();
    finish_chunk(&db.app, &mut vec![entry(1, 5, "5")]).await.unwrap();
    assert_eq!(db.count("payments").await, 3);
    assert_eq!(db.count("repairs WHERE number IN (1, 3)").await, 2);
}

#[tokio::test]
async fn an_entry_that_cannot_run_is_booked_by_its_repair_and_not_by_a_redrive() {
    let db = with_repairs().await;
    finish_chunk(&db.app, &mut vec![entry(1, 1, "10"), entry(1, 2, "2O"), entry(1, 3, "30")]).await.unwrap();
    let corrected = entry(1, 2, "20");
    assert_eq!(book_entry(&db.app, &corrected).await.unwrap().as_str(), "stale");

    // The position is past the entry, and the handler has no key, so settling it takes only its work.
    let stored = sqlx::query_as("SELECT account, number FROM repairs").fetch_all(&db.owner).await.unwrap();
    for (account, number) in stored {
        assert_eq!((account, number), (corrected.account, corrected.number));
        db.execute(&format!("INSERT INTO payments (account, cents) VALUES ({account}, {})", corrected.amount)).await;
    }
    finish_chunk(&db.app, &mut vec![corrected, entry(1, 4, "40")]).await.unwrap();

    let booked = sqlx::query_scalar("SELECT cents FROM payments ORDER BY cents").fetch_all(&db.owner).await;
    let booked: Vec<i64> = booked.unwrap();
    assert_eq!(booked, [10, 20, 30, 40]);
}

#[tokio::test]
async fn only_the_unsettled_entries_are_left_after_a_retryable_error() {
    let db = with_repairs().await;
    db.execute(
        "INSERT INTO accounts VALUES (2, 0); ALTER TABLE payments ADD FOREIGN KEY (account) REFERENCES accounts",
    )
    .await;
    let mut pending = vec![entry(1, 1, "10"), entry(2, 1, "bad"), entry(1, 2, "20"), entry(3, 1, "bad")];
    let error = finish_chunk(&db.app, &mut pending).await.unwrap_err();
    assert!(error.as_database_error().unwrap().is_foreign_key_violation(), "{error}");
    assert_eq!(pending.iter().map(|entry| (entry.account, entry.number)).collect::<Vec<_>>(), [(1, 1), (1, 2)]);
    assert_eq!(db.count("repairs").await, 2);

    db.execute("INSERT INTO accounts VALUES (1, 0)").await;
    finish_chunk(&db.app, &mut pending).await.unwrap();
    assert_eq!((db.count("payments").await, db.count("repairs").await), (2, 2));
}

/// This is why the page says to repair all of them, and not to deliver them one at a time.
#[tokio::test]
async fn an_early_commit_with_each_leaves_every_message_claimed() {
    let db = Fixture::new().await;
    let claim = |id: usize| idempotent_runtime::Claim::new("docs.each", id).unwrap();
    let messages = (0..3).map(|id| (claim(id), ())).collect();
    let error = deliver_each(&db.app, messages, async |tx, _| tx.execute("COMMIT").await).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: true, .. }), "{error}");

    for id in 0..3 {
        let again = deliver_each(&db.app, vec![(claim(id), ())], async |_, _| Ok::<_, sqlx::Error>(())).await;
        assert!(again.unwrap().outcomes[0].is_duplicate());
    }
}
