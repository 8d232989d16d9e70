//! Deferred constraints and triggers run at the end of each message of a batch, as they do singly.

use std::collections::HashSet;

use idempotent_runtime::Claim;
use servers::{Cut, Proxy, log};
use sqlx::{Executor as _, PgPool};

use crate::suite::harness::batches::{deliver_batch, reasons_for_not_sharing};
use crate::suite::harness::{World, record};

#[tokio::test]
async fn smaller_batches_find_the_message_that_violates_a_deferred_constraint() {
    let world = World::new().await;
    world.run("ALTER TABLE effects ADD UNIQUE (id) DEFERRABLE INITIALLY DEFERRED").await;
    let effects = ["a", "b", "c", "d", "a", "e", "f"];
    let claims = (0..effects.len()).map(|id| Claim::new("tests", id));
    let batch = deliver_batch(&world.pool, claims, async |tx, index| record(tx, effects[index]).await);
    let mut results = batch.await.unwrap();
    assert!(results.remove(4).unwrap_err().as_database_error().unwrap().is_unique_violation());
    assert!(results.into_iter().all(|result| result.unwrap().is_processed()));
    assert_eq!((world.effects().await, world.claims().await), (6, 6));
}

/// Runs `body` for three messages, and returns the number of transactions that they committed in.
async fn count_transactions(pool: &PgPool, call: u8, body: &'static str) -> usize {
    let claims = (0..3).map(|index| Claim::new("tests", (call, index)));
    let batch = deliver_batch(pool, claims, async |tx, _| {
        tx.execute(body).await?;
        sqlx::query_scalar::<_, i64>("SELECT txid_current()").fetch_one(&mut **tx).await
    });
    let transactions = batch.await.unwrap().into_iter().map(|result| result.unwrap().value());
    transactions.collect::<HashSet<_>>().len()
}

/// Checking named constraints takes time for each of them, even if the handler never touches their tables.
#[tokio::test]
async fn messages_share_a_transaction_without_naming_any_constraint() {
    for mode in ["IMMEDIATE", "DEFERRED"] {
        let world = World::new().await;
        world
            .run(&format!("CREATE TABLE other (id int CONSTRAINT unrelated UNIQUE DEFERRABLE INITIALLY {mode})"))
            .await;
        let proxy = Proxy::start(world.database.url()).await;
        proxy.cut(Cut::Before("unrelated"));
        let pool = PgPool::connect(proxy.url()).await.unwrap();
        assert_eq!(count_transactions(&pool, 0, "INSERT INTO effects VALUES ('m')").await, 1, "{mode}");
        assert!(proxy.is_waiting(), "{mode}");
    }
}

#[tokio::test]
async fn a_constraint_that_one_message_defers_is_immediate_for_the_next() {
    let world = World::new().await;
    world.run("ALTER TABLE effects ADD UNIQUE (id) DEFERRABLE; INSERT INTO effects VALUES ('taken')").await;
    let batch = deliver_batch(&world.pool, (0..2).map(|id| Claim::new("tests", id)), async |tx, index| {
        if index == 0 {
            tx.execute("SET CONSTRAINTS ALL DEFERRED").await?;
        }
        tx.execute("INSERT INTO effects VALUES ('taken'); DELETE FROM effects; INSERT INTO effects VALUES ('taken')")
            .await
    });
    let results = batch.await.unwrap();
    assert!(results[0].is_ok());
    assert!(results[1].as_ref().unwrap_err().as_database_error().unwrap().is_unique_violation());
}

#[tokio::test]
async fn a_deferred_trigger_with_the_name_of_an_immediate_constraint_fires_at_the_end() {
    let world = World::new().await;
    let schema = "
        CREATE TABLE other (id int CONSTRAINT total UNIQUE DEFERRABLE INITIALLY IMMEDIATE);
        CREATE TABLE orders (id serial, total bigint);
        CREATE TABLE lines (of_order int, cents int);
        CREATE FUNCTION total() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            UPDATE orders SET total = (SELECT sum(cents) FROM lines WHERE of_order = NEW.id) WHERE id = NEW.id;
            RETURN NULL;
        END $$;
        CREATE CONSTRAINT TRIGGER total AFTER INSERT ON orders INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION total()";
    world.run(schema).await;
    log::start();
    for call in 0..2 {
        count_transactions(
            &world.pool,
            call,
            "INSERT INTO orders DEFAULT VALUES; INSERT INTO lines VALUES (lastval(), 5)",
        )
        .await;
    }
    assert_eq!(world.number("SELECT count(*) FROM orders WHERE total = 5").await, 6);
    assert_eq!(reasons_for_not_sharing("INITIALLY DEFERRED"), 1, "{}", log::text());
}
