//! The steps for raising a retention, where an applied message's claim is gone, or about to go.

use std::time::Duration;

use futures_util::future::join_all;
use idempotent_runtime::{
    Claim, Disposition, Outcome, Template, UnixSeconds, dead_letter, deliver, idempotent, join, purge,
};
use sqlx::{Executor as _, PgPool, PgTransaction};

use super::{COPIES, DAY, PROCESSED, Recipes, assert_expired, claim, days_ago, run};
use crate::adopting::imports;
use crate::harness::fixture::Fixture;
use crate::runbook::listings::store_claim;

const PAY: &str = "INSERT INTO payments (cents) VALUES (1)";

/// Returns the claim that the guide's import of ids stores, with a retention of a week.
fn order(id: &str) -> Claim {
    claim("shop.fulfil", Template::new("order-{id}", &[&id]).unwrap()).sender("storefront")
}

async fn pay(pool: &PgPool, claim: Claim) {
    deliver(pool, &claim, async |tx| tx.execute(PAY).await).await.unwrap();
}

async fn extend(db: &Fixture) {
    db.execute(&Recipes::read().extend_on_servers.replace("billing.refunds", "shop.fulfil")).await;
}

async fn import(db: &Fixture, ids: &[&str]) {
    sqlx::query("INSERT INTO processed_orders SELECT unnest($1)").bind(ids).execute(&db.app).await.unwrap();
    imports::ids(&db.app).await;
}

#[tokio::test]
async fn a_longer_retention_covers_the_claims_that_were_purged() {
    let db = Fixture::new().await;
    let pay_joined = async |id: &str| {
        let mut tx = db.app.begin().await.unwrap();
        join(&mut tx, &order(id), async |tx| tx.execute(PAY).await).await.unwrap();
        tx.commit().await.unwrap();
    };
    pay_joined("purged").await;
    db.purge_after_days(8).await;
    pay_joined("kept").await;

    extend(&db).await;
    import(&db, &["purged", "kept"]).await;
    db.purge_after_days(20).await;
    for id in ["purged", "kept", "new"] {
        pay_joined(id).await;
    }
    assert_eq!(db.count("payments").await, 3);
}

#[tokio::test]
async fn a_raised_retention_needs_the_steps_without_occurred_at_too() {
    for (takes_steps, payments) in [(false, 7), (true, 4)] {
        let db = Fixture::new().await;
        let new_instance = async |id| pay(&db.app, order(id).retention(Duration::from_secs(30 * DAY))).await;
        pay(&db.app, order("purged")).await;
        db.purge_after_days(8).await;
        pay(&db.app, order("kept")).await;

        if takes_steps {
            extend(&db).await;
            import(&db, &["purged", "kept"]).await;
        }
        new_instance("new").await;
        pay(&db.app, order("rollout")).await;
        if takes_steps {
            extend(&db).await;
        }

        db.purge_after_days(20).await;
        for id in ["purged", "kept", "new", "rollout"] {
            new_instance(id).await;
        }
        assert_eq!(db.count("payments").await, payments);
    }
}

#[tokio::test]
async fn a_new_message_with_a_purged_key_needs_the_import_with_occurred_at_too() {
    for (imports_keys, payments) in [(false, 4), (true, 3)] {
        let db = Fixture::new().await;
        let new_message = |id| order(id).occurred_at(days_ago(0));
        pay(&db.app, new_message("purged")).await;
        db.purge_after_days(8).await;
        pay(&db.app, new_message("kept")).await;

        extend(&db).await;
        if imports_keys {
            import(&db, &["purged", "kept"]).await;
        }
        db.purge_after_days(20).await;
        for id in ["purged", "kept", "new"] {
            pay(&db.app, new_message(id).retention(Duration::from_secs(30 * DAY))).await;
        }
        assert_eq!(db.count("payments").await, payments);
    }
}

/// A dead letter that is repaired after the conversion can have the key of a message whose claim was purged.
#[tokio::test]
async fn for_a_second_tenant_the_retention_is_raised_before_a_message_is_repaired() {
    for (raises_first, payments) in [(false, 3), (true, 2)] {
        let db = Fixture::new().await;
        let send = async |id| {
            let claim = order(id).retention(Duration::from_secs(30 * DAY));
            join_all((0..COPIES).map(|_| pay(&db.app, claim.clone()))).await;
        };
        let raise = async {
            extend(&db).await;
            import(&db, &["purged", "kept"]).await;
        };
        let repair = async {
            send("purged").await;
            store_claim(&db.app, order("failed")).await.unwrap();
        };
        pay(&db.app, claim("shop.fulfil", "order-purged")).await;
        db.purge_after_days(8).await;
        pay(&db.app, claim("shop.fulfil", "order-kept")).await;

        db.execute(&Recipes::read().replace_sender.replace("acme", "storefront")).await;
        if raises_first {
            raise.await;
            repair.await;
        } else {
            repair.await;
            raise.await;
        }
        db.purge_after_days(20).await;
        for id in ["purged", "kept", "failed"] {
            send(id).await;
        }
        assert_eq!(db.count("payments").await, payments);
    }
}

struct Refund {
    id: String,
    created: UnixSeconds,
}

/// Rejects the events whose claims may be gone, as the page describes.
#[idempotent(consumer = "billing.refunds", key = "{event.id}", occurred_at = "event.created", retention = "30d")]
async fn refund(tx: &mut PgTransaction<'_>, event: &Refund, purged_before: UnixSeconds) -> sqlx::Result<()> {
    if event.created.0 < purged_before.0 {
        return Err(dead_letter("the event may have been processed and its claim purged"));
    }
    tx.execute(PAY).await.map(drop)
}

#[tokio::test]
async fn a_raised_retention_reruns_a_purged_event_unless_the_body_rejects_it() {
    let db = Fixture::new().await;
    let with_7_days = |id: &str, age| claim("billing.refunds", id).occurred_at(days_ago(age));
    // The first event was processed ten days ago and purged, which leaves no row. The second still has its claim.
    assert_expired(run(&db.app, with_7_days("purged", 10)).await);
    assert_eq!(run(&db.app, with_7_days("kept", 6)).await.unwrap(), PROCESSED);

    db.execute(&Recipes::read().extend_on_servers).await;
    let deliver =
        async |id: &str, age| refund(&db.app, &Refund { id: id.to_owned(), created: days_ago(age) }, days_ago(7)).await;
    assert_eq!(Disposition::of(&deliver("purged", 10).await.unwrap_err()), Disposition::DeadLetter);
    assert_eq!(deliver("new", 6).await.unwrap(), PROCESSED);
    assert_expired(deliver("ancient", 31).await);

    // Twenty days later.
    db.execute("UPDATE processed_messages SET expires_at = expires_at - interval '20 days'").await;
    assert_eq!(purge(&db.app).await.unwrap(), 0);
    assert_eq!(deliver("kept", 26).await.unwrap(), Outcome::Duplicate);
    assert_eq!(db.count("payments").await, 1);

    let without_the_check = with_7_days("purged", 10).retention(Duration::from_secs(30 * DAY));
    assert_eq!(run(&db.app, without_the_check).await.unwrap(), PROCESSED);
}
