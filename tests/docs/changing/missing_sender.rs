//! The steps for a wrong key, where a handler and the `join` handler inside it both lacked a `sender`.

use idempotent_runtime::{Claim, Outcome, deliver, join};
use sqlx::PgTransaction;

use super::Recipes;
use crate::harness::fixture::{Fixture, recipe};

const CONSUMERS: [&str; 2] = ["shop.fulfil", "shop.state"];

fn claim(consumer: &'static str, version: i64, sender: Option<&str>) -> Claim {
    let claim = Claim::new(consumer, format!("evt_{version}")).unwrap();
    match sender {
        Some(sender) => claim.sender(sender),
        None => claim,
    }
}

/// Delivers a version of order 7, which the inner handler stores as the order's status. Returns the inner outcome.
async fn send(db: &Fixture, version: i64, sender: Option<&str>) -> Option<Outcome<()>> {
    let [outer, inner] = CONSUMERS.map(|consumer| claim(consumer, version, sender));
    let inner = inner.sequence(7, version);
    let store = async |tx: &mut PgTransaction<'_>| {
        sqlx::query("UPDATE orders SET status = $1::text").bind(version).execute(&mut **tx).await.map(drop)
    };
    deliver(&db.app, &outer, async |tx| join(tx, &inner, store).await).await.unwrap().value()
}

/// Returns a database in which version 5 has run, and steps 2 to 4 have been taken for both handlers.
async fn after_step_4() -> Fixture {
    let db = Fixture::new().await;
    db.execute("INSERT INTO orders (id) VALUES ('7')").await;
    send(&db, 5, None).await;
    for consumer in CONSUMERS {
        db.execute(&Recipes::read().delete_claims.replace("shop.fulfil", consumer)).await;
        let mut tx = db.app.begin().await.unwrap();
        join(&mut tx, &claim(consumer, 5, Some("storefront")), async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
        tx.commit().await.unwrap();
    }
    db
}

#[tokio::test]
async fn without_step_5_for_the_inner_handler_an_old_state_overwrites_a_newer_one() {
    let db = after_step_4().await;
    assert_eq!(send(&db, 4, Some("storefront")).await, Some(Outcome::Processed(())));
    assert_eq!(db.count("orders WHERE status = '4'").await, 1);
}

#[tokio::test]
async fn with_step_5_for_the_inner_handler_only_a_newer_state_is_stored() {
    let db = after_step_4().await;
    db.execute("DELETE FROM processed_messages_positions WHERE consumer = 'shop.state'").await;
    let store_positions = recipe("operating", "Existing entities need positions", 0)
        .replace("'ledger.book', ''", "'shop.state', 'storefront'")
        .replace("ledgers", "(SELECT id, status::bigint AS version FROM orders) AS applied");
    db.execute(&store_positions).await;

    for (version, outcome, status) in [(4, Some(Outcome::Stale), 5), (5, None, 5), (6, Some(Outcome::Processed(())), 6)]
    {
        assert_eq!(send(&db, version, Some("storefront")).await, outcome);
        assert_eq!(db.count(&format!("orders WHERE status = '{status}'")).await, 1, "{version}");
    }
}
