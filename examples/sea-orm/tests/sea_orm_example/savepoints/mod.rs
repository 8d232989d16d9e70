//! Checks that a delivery stores exactly the writes that were reported as done, or fails and stores nothing.

mod scripts;

use std::sync::atomic::Ordering;

use idempotent_runtime::{Disposition, Outcome, idempotent, needs_repair, per_message};
use servers::{Database, Proxy};
use sqlx::postgres::PgPoolOptions;
use sqlx::{PgPool, PgTransaction};

use self::scripts::{Cancellation, Order, Script, Work};
use crate::{adapter, number, set_up};

/// The names of the products that a script has saved.
type Saved = Vec<&'static str>;

#[idempotent(consumer = "tests.place", key = "{order.id}", batch(name = "place_all", over = "order"))]
async fn place(tx: &mut PgTransaction<'_>, order: &Order) -> Result<Saved, adapter::Error> {
    order.run(tx).await
}

#[idempotent(consumer = "tests.place_joined", key = "{order.id}", join)]
async fn place_joined(tx: &mut PgTransaction<'_>, order: &Order) -> Result<Saved, adapter::Error> {
    order.run(tx).await
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Alone,
    Joined,
    InBatch,
}

const CALLS: [Call; 3] = [Call::Alone, Call::Joined, Call::InBatch];

struct Shop {
    /// Has one connection, so that each delivery gets whatever the last one left on it.
    pool: PgPool,
    /// Runs on the test's thread, so that no reply can arrive before its query has had to wait.
    _proxy: Proxy,
    _database: Database,
}

impl Shop {
    async fn open() -> Self {
        let (database, _) = set_up().await;
        let proxy = Proxy::start(database.url()).await;
        let pool = PgPoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
        Self { pool, _proxy: proxy, _database: database }
    }

    /// Delivers an order, and then redelivers it with a script that succeeds. Checks the tables after each.
    async fn deliver_twice(&self, call: Call, order: &Order) -> Result<Saved, adapter::Error> {
        let first = self.deliver(call, order).await.map(|outcome| match outcome {
            Outcome::Processed(saved) => saved,
            other => panic!("{} is {other:?}", order.id),
        });
        match &first {
            Ok(saved) => self.assert_stored(order, saved).await,
            Err(error) => {
                assert!(!needs_repair(error), "{}: {error}", order.id);
                assert_eq!(self.products(order).await, [""; 0], "{}", order.id);
            }
        }

        let second = self.deliver(call, &Order::new(&order.id, Script::Save)).await.unwrap();
        if let Ok(saved) = &first {
            assert_eq!(second, Outcome::Duplicate, "{}", order.id);
            self.assert_stored(order, saved).await;
        } else {
            assert_eq!(second, Outcome::Processed(vec!["saved"]), "{}", order.id);
            self.assert_stored(order, &["saved"]).await;
        }
        first
    }

    async fn deliver(&self, call: Call, order: &Order) -> Result<Outcome<Saved>, adapter::Error> {
        match call {
            Call::Alone => place(&self.pool, order).await,
            Call::Joined => {
                let mut tx = self.pool.begin().await?;
                let outcome = place_joined(&mut tx, order).await?;
                tx.commit().await?;
                Ok(outcome)
            }
            Call::InBatch => {
                let neighbour = |name| Order::new(&format!("{} {name}", order.id), Script::Save);
                let orders = [neighbour("previous"), order.clone(), neighbour("next")];
                let results = per_message(place_all(&self.pool, &orders).await)?;
                let [previous, result, next] = results.collect::<Vec<_>>().try_into().unwrap();
                assert!(previous.is_ok() && next.is_ok(), "{}: {previous:?}, {next:?}", order.id);
                self.assert_stored(&orders[0], &["saved"]).await;
                self.assert_stored(&orders[2], &["saved"]).await;
                result
            }
        }
    }

    async fn products(&self, order: &Order) -> Vec<String> {
        let sql = "SELECT split_part(sku, '/', 2) FROM products WHERE split_part(sku, '/', 1) = $1 ORDER BY 1";
        sqlx::query_scalar(sql).bind(&order.id).fetch_all(&self.pool).await.unwrap()
    }

    async fn assert_stored(&self, order: &Order, saved: &[&str]) {
        assert_eq!(self.products(order).await, [&["after", "before"], saved].concat(), "{}", order.id);
        // The scripts set a product's stock to the number of its reservations.
        let missing =
            "SELECT sum(stock)::bigint - (SELECT count(*) FROM reservations) FROM products WHERE sku <> 'book'";
        assert_eq!(number(&self.pool, missing).await, 0, "{}", order.id);
    }
}

fn order(call: Call, script: Script) -> Order {
    Order::new(&format!("{call:?} {script:?}"), script)
}

#[tokio::test]
async fn a_handler_goes_on_after_a_savepoint_that_succeeds_fails_or_is_refused() {
    let shop = Shop::open().await;
    let cases: &[(Script, &[&str])] = &[
        (Script::Save, &["saved"]),
        (Script::CascadeDelete, &[]),
        (Script::ForgiveSave, &[]),
        (Script::ForgiveInnerSave, &["first", "second"]),
        (Script::ForgiveCallback, &["kept"]),
        (Script::CommitAfterFailedStatement, &[]),
        (Script::Drop, &[]),
        (Script::DropAfterInnerCommit, &[]),
        (Script::RollBack, &[]),
        (Script::RollBackCancelledQuery, &[]),
        (Script::SetOptions, &[]),
        (Script::JoinSaves, &["first"]),
        (Script::WriteThroughParent, &[]),
    ];
    for call in CALLS {
        for &(script, saved) in cases {
            let result = shop.deliver_twice(call, &order(call, script)).await;
            assert_eq!(result.map_err(|error| error.0), Ok(saved.to_vec()), "{call:?} {script:?}");
        }
    }
}

#[tokio::test]
async fn a_failed_save_or_an_unfinished_savepoint_fails_the_delivery() {
    const UNFINISHED: &str = "unfinished SeaORM transaction";

    let shop = Shop::open().await;
    let cases = [
        (Script::ReturnFailedSave, Disposition::DeadLetter, "too long"),
        (Script::BeginAfterFailedStatement, Disposition::Retry, "aborted"),
        (Script::CommitParentFirst, Disposition::Retry, UNFINISHED),
        (Script::DropParentDuringQuery, Disposition::Retry, UNFINISHED),
        (Script::Leak, Disposition::Retry, UNFINISHED),
        (Script::LeakInner, Disposition::Retry, UNFINISHED),
    ];
    for call in CALLS {
        for (script, disposition, text) in cases {
            let error = shop.deliver_twice(call, &order(call, script)).await.unwrap_err();
            assert_eq!(Disposition::of(&error), disposition, "{call:?} {script:?}: {error}");
            assert!(error.to_string().contains(text), "{call:?} {script:?}: {error}");
        }
    }
}

#[tokio::test]
async fn a_cancellation_at_any_await_loses_no_write_and_keeps_none_of_its_own() {
    let shop = Shop::open().await;
    let alone = [Work::Save, Work::FailedSave, Work::InnerSave, Work::RollBack].map(|work| (Call::Alone, work));
    let shared = [(Call::Joined, Work::Save), (Call::InBatch, Work::Save)];
    for (call, work) in alone.into_iter().chain(shared) {
        for when_woken in [false, true] {
            for awaits in 0.. {
                let order = order(call, Script::Cancel(Cancellation { work, awaits, when_woken }));
                let result = shop.deliver_twice(call, &order).await;
                if !order.was_cancelled.load(Ordering::Relaxed) {
                    assert!(awaits >= 3 && result.is_ok(), "{}: {result:?}", order.id);
                    break;
                }
                // sqlx gives the error of a cancelled query to the next one.
                if let Err(error) = result
                    && !error.to_string().contains("too long")
                {
                    assert_eq!(Disposition::of(&error), Disposition::Retry, "{}: {error}", order.id);
                }
            }
        }
    }
}

#[tokio::test]
async fn a_handler_with_savepoints_can_be_spawned() {
    let (_database, pool) = set_up().await;
    let delivery = tokio::spawn(async move { place(&pool, &Order::new("spawned", Script::Save)).await });
    assert_eq!(delivery.await.unwrap().unwrap(), Outcome::Processed(vec!["saved"]));
}
