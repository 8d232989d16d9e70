//! The steps after "check for its writes", for a `join` handler that ended the transaction and began another.

use idempotent_runtime::{Claim, Disposition, Outcome, deliver, join};
use sqlx::{AssertSqlSafe, Executor as _, PgTransaction, Row as _};

use super::rerun;
use crate::fixture::{Fixture, recipe};

const CONSUMER: &str = "billing.grant_credit";

/// The handler pays 1 and 2, with `fault` between them.
async fn send(db: &Fixture, claim: &Claim, fault: &'static str) -> sqlx::Result<Outcome<()>> {
    let body = async |tx: &mut PgTransaction<'_>| {
        tx.execute("INSERT INTO payments (cents) VALUES (1)").await?;
        tx.execute(fault).await?;
        tx.execute("INSERT INTO payments (cents) VALUES (2)").await.map(drop)
    };
    let mut tx = db.app.begin().await?;
    let outcome = join(&mut tx, claim, body).await?;
    tx.commit().await?;
    Ok(outcome)
}

/// Step 2.
async fn has_recorded(db: &Fixture, claim: &Claim) -> bool {
    let run = async |sql| db.app.fetch_all(AssertSqlSafe::<String>(sql)).await.unwrap();
    if claim.stored_key().is_ok() {
        !run(recipe("operating", "A message seems lost", 0)).await.is_empty()
    } else {
        run(recipe("operating", "A message seems lost", 1)).await[0].get::<i64, _>("number") == 5
    }
}

#[tokio::test]
async fn the_message_takes_effect_once_whether_or_not_its_claim_had_committed() {
    let db = Fixture::new().await;
    let keyed = || Claim::new(CONSUMER, "evt_123").unwrap().sender("stripe");
    let numbered = |number: i64| Claim::in_sequence(CONSUMER, "order-7", number).unwrap().sender("stripe");
    for claim in [keyed(), keyed().sequence("order-7", 5), numbered(5), numbered(5).consecutive_from(1)] {
        for (fault, commits_claim) in [
            ("COMMIT AND CHAIN", true),
            ("COMMIT; BEGIN", true),
            ("ROLLBACK; INSERT INTO payments (cents) VALUES (3); COMMIT; BEGIN", false),
        ] {
            db.execute("TRUNCATE payments, processed_messages, processed_messages_positions").await;
            deliver(&db.app, &numbered(4), async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
            let error = send(&db, &claim, fault).await.unwrap_err();
            assert_eq!((Disposition::of(&error), db.count("payments").await), (Disposition::DeadLetter, 1), "{fault}");

            assert_eq!(has_recorded(&db, &claim).await, commits_claim, "{fault}");
            if commits_claim {
                assert!(!send(&db, &claim, "SELECT 1").await.unwrap().is_processed(), "{fault}");
                db.execute(&rerun::statements().concat()).await;
            }
            db.execute("DELETE FROM payments").await;
            for runs in [true, false] {
                assert_eq!(send(&db, &claim, "SELECT 1").await.unwrap().is_processed(), runs, "{fault}");
            }
            assert_eq!(db.count("payments").await, 2, "{fault}");
        }
    }
}
