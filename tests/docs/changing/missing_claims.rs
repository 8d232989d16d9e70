//! Procedures in which an applied message's claim is gone, or about to go.

use std::time::Duration;

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Template, Ties, deliver, join, migrate_in};
use sqlx::{Executor as _, PgPool, PgTransaction};

use super::{COPIES, DAY, Recipes, claim, days_ago, run};
use crate::adopting::imports;
use crate::harness::fixture::{Fixture, recipe};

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
async fn rebuilding_a_joined_projection_does_not_rerun_the_handler_around_it() {
    let db = Fixture::new().await;
    let project = async |tx: &mut PgTransaction<'_>, offset: i64| {
        let add = "INSERT INTO accounts VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET cents = accounts.cents + 1";
        join(tx, &claim("reports.balances", offset), async |tx| tx.execute(add).await).await
    };
    let consume = async |start: i64, end: i64| {
        for offset in start..end {
            let body = async |tx: &mut PgTransaction<'_>| project(tx, offset).await.and(tx.execute(PAY).await);
            deliver(&db.app, &claim("billing.events", offset), body).await.unwrap();
        }
    };
    consume(0, 3).await;
    db.purge_after_days(8).await;
    consume(3, 5).await;

    db.execute(&Recipes::read().reset).await;
    for offset in 0..6 {
        let mut tx = db.app.begin().await.unwrap();
        project(&mut tx, offset).await.unwrap();
        tx.commit().await.unwrap();
    }
    consume(4, 7).await;
    assert_eq!(db.count("payments").await, 7);
    assert_eq!(db.count("accounts WHERE cents = 7").await, 1);
}

#[tokio::test]
async fn letting_ties_run_keeps_the_claims_of_a_handler_that_had_a_key() {
    let db = Fixture::new().await;
    pay(&db.app, order("purged").sequence("purged", 1)).await;
    db.purge_after_days(8).await;
    pay(&db.app, order("kept").sequence("kept", 1)).await;

    extend(&db).await;
    import(&db, &["purged", "kept"]).await;
    db.purge_after_days(29).await;
    for (id, entity) in [("purged", "purged"), ("kept", "kept"), ("tie", "kept")] {
        pay(&db.app, order(id).sequence(entity, 1).ties(Ties::Run).retention(Duration::from_secs(30 * DAY))).await;
    }
    assert_eq!(db.count("payments").await, 3);
}

#[tokio::test]
async fn repeating_the_steps_for_ties_covers_the_ties_that_have_run() {
    let db = Fixture::new().await;
    let ids = ["first", "tie"];
    let deliver_both = async || {
        for id in ids {
            pay(&db.app, order(id).sequence(7, 1).ties(Ties::Run)).await;
        }
    };
    deliver_both().await;
    db.purge_after_days(8).await;

    import(&db, &ids).await;
    deliver_both().await;
    assert_eq!(db.count("payments").await, 2);
}

#[tokio::test]
async fn moving_a_tenant_delivers_nothing_to_its_empty_tables() {
    let grant_schema = recipe("tenants", "Tables in each schema", 0);
    let copy = recipe("operating", "New tables hide the old ones", 2);
    let db = Fixture::new().await;
    // Each call is a new instance of the service, which gets every message so far.
    let serve = async |tenant: &str, messages: i64| {
        let pool = db.app_with_path(&format!("{tenant},public"));
        for id in 0..messages {
            pay(&pool, claim("billing.credit", id).sender(tenant)).await;
            pay(&pool, Claim::in_sequence("ledger.book", 7, id).unwrap().sender(tenant)).await;
        }
    };
    serve("tenant_a", 2).await;
    serve("tenant_b", 2).await;

    migrate_in(&db.owner, "tenant_a").await.unwrap();
    db.execute(&grant_schema).await;
    let copy = copy.replace("INTO billing.", "INTO tenant_a.").replace("book')", "book') AND sender = 'tenant_a'");
    db.execute(&copy).await;

    serve("tenant_a", 3).await;
    serve("tenant_b", 3).await;
    assert_eq!(db.count("payments").await, 12);
    assert_eq!(db.count("tenant_a.processed_messages").await, 3);
}

#[tokio::test]
async fn a_filter_that_acts_on_another_object_credits_no_purchase_again() {
    let db = Fixture::new().await;
    // The old filter acts on payments. It has credited purchase 1, and dropped purchase 2, which was free.
    pay(&db.app, order("pi_1")).await;

    db.execute(&Recipes::read().delete_claims).await;
    import(&db, &["cs_1"]).await;
    for session in ["cs_1", "cs_2", "cs_2"] {
        pay(&db.app, order(session)).await;
    }
    assert_eq!(db.count("payments").await, 2);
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

/// Settling a message first runs those that wait before it, and one of them can have a purged key.
#[tokio::test]
async fn for_a_second_tenant_the_retention_is_raised_before_a_message_is_settled() {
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
        let settle = async {
            send("purged").await;
            run(&db.app, order("failed").retention(Duration::from_secs(36_500 * DAY))).await.unwrap();
        };
        pay(&db.app, claim("shop.fulfil", "order-purged")).await;
        db.purge_after_days(8).await;
        pay(&db.app, claim("shop.fulfil", "order-kept")).await;

        db.execute(&Recipes::read().replace_sender.replace("acme", "storefront")).await;
        if raises_first {
            raise.await;
            settle.await;
        } else {
            settle.await;
            raise.await;
        }
        db.purge_after_days(20).await;
        for id in ["purged", "kept", "failed"] {
            send(id).await;
        }
        assert_eq!(db.count("payments").await, payments);
    }
}
