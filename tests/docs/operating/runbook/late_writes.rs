//! A dead letter whose `join` handler a later message has made `Stale`.

use idempotent_runtime::{Claim, Disposition, Outcome, deliver, join};
use sqlx::{Executor as _, PgTransaction};

use crate::harness::fixture::{Fixture, recipe};

fn in_sequence(consumer: &'static str, number: i64) -> Claim {
    Claim::in_sequence(consumer, "order-7", number).unwrap()
}

async fn record(tx: &mut PgTransaction<'_>, consumer: &str) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO invoices (order_id) VALUES ($1)").bind(consumer).execute(&mut **tx).await.map(drop)
}

async fn effects(db: &Fixture) -> Vec<String> {
    sqlx::query_scalar("SELECT order_id FROM invoices ORDER BY 1").fetch_all(&db.app).await.unwrap()
}

/// Message 5 is a dead letter with half of the `join` handler's effect, and message 6 has run since.
#[tokio::test]
async fn after_a_later_message_only_a_rerun_of_both_repairs_the_join_handler() {
    let db = Fixture::new().await;
    let send = async |number: i64, is_faulty: bool| {
        let inner = async |tx: &mut PgTransaction<'_>| {
            record(tx, &format!("{number}a")).await?;
            if is_faulty {
                tx.execute("ROLLBACK").await?;
            }
            record(tx, &format!("{number}b")).await
        };
        let position = in_sequence("billing.grant_credit", number).sender("stripe");
        let claim = Claim::new("billing.grant_credit", format!("evt_{number}"))?.sender("stripe");
        deliver(&db.app, &claim, async |tx| join(tx, &position, inner).await).await
    };
    assert_eq!(Disposition::of(&send(5, true).await.unwrap_err()), Disposition::DeadLetter);
    send(6, false).await.unwrap();
    assert_eq!(send(5, false).await.unwrap(), Outcome::Processed(Outcome::Stale));
    assert_eq!(effects(&db).await, ["5b", "6a", "6b"]);

    let move_back = recipe("operating", "A processed message has to run again", 0);
    db.execute(&move_back.replace("number = 5", "number = 6").replace("number - 1", "4")).await;
    let delete_claim = recipe("operating", "A processed message has to run again", 1);
    for key in ["evt_5", "evt_6"] {
        db.execute(&delete_claim.replace("evt_123", key)).await;
    }
    db.execute("DELETE FROM invoices").await;
    for number in [5, 6, 5, 6] {
        send(number, false).await.unwrap();
    }
    assert_eq!(effects(&db).await, ["5a", "5b", "6a", "6b"]);
}
