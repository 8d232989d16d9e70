//! The handler that publishes a message, with a relay and the next consumer.

use idempotent_runtime::{Outcome, idempotent};
use sqlx::PgTransaction;

use crate::harness::fixture::Fixture;

include_page!("services.0");

const OUTBOX: &str = "
CREATE TABLE outbox (id bigint GENERATED ALWAYS AS IDENTITY, message_id text NOT NULL, body text NOT NULL);
GRANT INSERT ON outbox TO app";

#[idempotent(key = "{message_id}")]
async fn note_shipment(tx: &mut PgTransaction<'_>, message_id: &str, body: &str) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO invoices (order_id) VALUES ($1)").bind(body).execute(&mut **tx).await?;
    Ok(())
}

/// Hands every row to the next consumer, newest first, and deletes none, like a relay that gets no confirmation.
async fn relay(db: &Fixture) {
    let select = "SELECT message_id, body FROM outbox ORDER BY id DESC";
    let rows: Vec<(String, String)> = sqlx::query_as(select).fetch_all(&db.owner).await.unwrap();
    for (message_id, body) in rows {
        note_shipment(&db.app, &message_id, &body).await.unwrap();
    }
}

#[tokio::test]
async fn each_published_message_is_applied_once_even_if_the_outbox_starts_again() {
    let db = Fixture::new().await;
    ship_order(&db.app, "1").await.expect_err("there is no outbox yet");

    for orders in [["1", "2"], ["3", "4"]] {
        db.execute(OUTBOX).await;
        for order in orders {
            assert_eq!(ship_order(&db.app, order).await.unwrap(), Outcome::Processed(()));
            assert_eq!(ship_order(&db.app, order).await.unwrap(), Outcome::Duplicate);
            relay(&db).await;
        }
        assert_eq!(db.count("outbox").await, 2);
        db.execute("DROP TABLE outbox").await;
    }

    let select = "SELECT order_id FROM invoices ORDER BY 1";
    let applied: Vec<String> = sqlx::query_scalar(select).fetch_all(&db.owner).await.unwrap();
    assert_eq!(applied, ["shipped 1", "shipped 2", "shipped 3", "shipped 4"]);
}
