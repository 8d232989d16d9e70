//! Which messages the steps for a wrong key must settle and import.
//!
//! The old key names an order, such as `7`. The corrected key names one of its payments, such as `7/1`.

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, Template, deliver, join};
use sqlx::{Executor as _, PgTransaction};

use super::{COPIES, Recipes, claim, run};
use crate::adopting::imports;
use crate::harness::fixture::Fixture;

/// Returns a claim of the handler for which the adoption page imports ids.
fn handler(id: &str) -> Claim {
    claim("shop.fulfil", Template::new("order-{id}", &[&id]).unwrap()).sender("storefront")
}

/// Delivers overlapping copies, and returns the number of payments that they made.
///
/// The body refuses with `Ok` while there is no account.
async fn send(db: &Fixture, claim: Claim) -> i64 {
    let insert = "INSERT INTO payments (account, cents) SELECT id, 1 FROM accounts";
    let pay = async |tx: &mut PgTransaction<'_>| tx.execute(insert).await.map(drop);
    let before = db.count("payments").await;
    try_join_all((0..COPIES).map(|_| deliver(&db.app, &claim, pay))).await.unwrap();
    db.count("payments").await - before
}

async fn open_account(db: &Fixture) {
    db.execute("INSERT INTO accounts VALUES (1, 0)").await;
}

/// Returns a database in which the old version has made the first payment of order 7.
async fn with_first_payment() -> Fixture {
    let db = Fixture::new().await;
    open_account(&db).await;
    assert_eq!(send(&db, handler("7")).await, 1);
    db
}

/// Steps 3 and 4.
async fn replace_claims(db: &Fixture, ids: &[&str]) {
    db.execute(&Recipes::read().delete_claims).await;
    sqlx::query("INSERT INTO processed_orders SELECT unnest($1)").bind(ids).execute(&db.app).await.unwrap();
    imports::ids(&db.app).await;
}

/// The first payment was never acknowledged, so it is still waiting when the second has to be settled.
#[tokio::test]
async fn a_waiting_message_doubles_if_step_2_runs_it_instead_of_settling_it() {
    for (is_settled, payments) in [(false, 3), (true, 2)] {
        let db = with_first_payment().await;
        if is_settled {
            // Its effects are already those of one run, so it needs only its claim.
            run(&db.app, handler("7/1")).await.unwrap();
        } else {
            send(&db, handler("7/1")).await;
        }
        db.execute("INSERT INTO payments (account, cents) VALUES (1, 1)").await;
        run(&db.app, handler("7/2")).await.unwrap();

        replace_claims(&db, &["7/1", "7/2"]).await;
        for id in ["7/1", "7/2"] {
            assert_eq!(send(&db, handler(id)).await, 0, "{id}");
        }
        assert_eq!(db.count("payments").await, payments);
    }
}

#[tokio::test]
async fn after_step_3_the_old_version_repeats_a_message() {
    let db = with_first_payment().await;
    assert_eq!(send(&db, handler("7")).await, 0);

    replace_claims(&db, &["7/1"]).await;
    assert_eq!(send(&db, handler("7/1")).await, 0, "the new version");
    assert_eq!(send(&db, handler("7")).await, 1, "the old version");
}

#[tokio::test]
async fn a_message_whose_row_was_deleted_runs_again_unless_it_is_imported() {
    for (imported, payments) in [(vec![], 1), (vec!["7/1"], 0)] {
        let db = with_first_payment().await;
        db.execute("DELETE FROM payments").await;

        replace_claims(&db, &imported).await;
        assert_eq!(send(&db, handler("7/1")).await, payments, "{imported:?}");
        assert_eq!(send(&db, handler("7/2")).await, 1, "{imported:?}");
    }
}

#[tokio::test]
async fn a_refused_message_takes_effect_unless_it_is_imported() {
    for (imported, payments) in [(vec![], 1), (vec!["7/1"], 0)] {
        let db = Fixture::new().await;
        assert_eq!(send(&db, handler("7")).await, 0);
        open_account(&db).await;
        assert_eq!(send(&db, handler("7")).await, 0, "the refusal stands in the old version");

        replace_claims(&db, &imported).await;
        assert_eq!(send(&db, handler("7/1")).await, payments, "{imported:?}");
        assert_eq!(send(&db, handler("7/2")).await, 1, "{imported:?}");
    }
}

/// Here the key changes the other way, so the order's messages share the corrected one.
#[tokio::test]
async fn importing_a_refusal_under_a_shared_key_loses_the_next_message() {
    for (imported, payments) in [(vec![], 1), (vec!["7"], 0)] {
        let db = Fixture::new().await;
        assert_eq!(send(&db, handler("7/1")).await, 0);
        open_account(&db).await;

        replace_claims(&db, &imported).await;
        assert_eq!(send(&db, handler("7")).await, payments, "{imported:?}");
    }
}

/// The body calls a `join` handler, and then refuses the payment.
#[tokio::test]
async fn importing_a_refusal_that_was_undone_loses_its_join_handlers_effect() {
    let inner = claim("shop.invoice", "evt_5").sender("storefront");
    let invoice = async |tx: &mut PgTransaction<'_>| tx.execute("INSERT INTO invoices DEFAULT VALUES").await;
    let refuse = async |tx: &mut PgTransaction<'_>| join(tx, &inner, invoice).await;

    for (imported, invoices) in [(vec![], 1), (vec!["7/1"], 0)] {
        let db = Fixture::new().await;
        deliver(&db.app, &handler("7"), refuse).await.unwrap();

        // Step 1.
        db.execute("DELETE FROM invoices").await;
        db.execute(&Recipes::read().delete_joined_claims).await;

        replace_claims(&db, &imported).await;
        let corrected = handler("7/1");
        try_join_all((0..COPIES).map(|_| deliver(&db.app, &corrected, refuse))).await.unwrap();
        assert_eq!(db.count("invoices").await, invoices, "{imported:?}");
    }
}
