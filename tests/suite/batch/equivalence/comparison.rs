//! Delivers the same messages to two databases: to one in a batch, and to the other singly.

use std::collections::HashSet;

use idempotent_runtime::{Disposition, Error, Outcome, deliver, replay};
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Database};

use super::script::Message;
use crate::Db;
use crate::suite::harness::batches::{deliver_batch, replay_batch};
use crate::suite::harness::{Tx, World};

pub(super) const DATABASE: &str = <Db as Database>::NAME;

type Delivered = sqlx::Result<Outcome<Vec<i64>>>;

/// When the foreign key of `orders` is checked. The mere presence of a deferred one can change how a batch runs.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ForeignKey {
    Immediate,
    /// The same as `Immediate` on MySQL and MariaDB.
    Deferred,
}

/// A database with the tables that [`Message`]s use. It starts with one customer and one item in stock.
pub(super) struct Shop {
    pub(super) world: World,
    pub(super) replays: bool,
}

impl Shop {
    pub(super) async fn new(foreign_key: ForeignKey) -> Self {
        // With one connection, whatever a delivery leaves on it affects the next.
        let world = World::with(PoolOptions::new().max_connections(1)).await;
        let is_deferred = foreign_key == ForeignKey::Deferred && DATABASE != "MySQL";
        let deferred = if is_deferred { "DEFERRABLE INITIALLY DEFERRED" } else { "" };
        let tables = format!(
            "CREATE TABLE customers (id int PRIMARY KEY);
             CREATE TABLE orders (customer int, FOREIGN KEY (customer) REFERENCES customers (id) {deferred});
             CREATE TABLE stock (items bigint CHECK (items >= 0));
             INSERT INTO customers VALUES (1);
             INSERT INTO stock VALUES (1)"
        );
        world.run(&tables).await;
        Self { world, replays: false }
    }

    pub(super) async fn reset(&self) {
        let sql = "
            DELETE FROM processed_messages;
            DELETE FROM processed_messages_positions;
            DELETE FROM effects;
            DELETE FROM orders;
            DELETE FROM customers WHERE id <> 1;
            UPDATE stock SET items = 1";
        self.world.run(sql).await;
    }

    pub(super) async fn deliver(&self, message: &Message) -> Delivered {
        let handler = async |tx: &mut Tx<'_>| message.handle(tx).await;
        if self.replays {
            Box::pin(replay(&self.world.pool, &message.claim, handler)).await
        } else {
            Box::pin(deliver(&self.world.pool, &message.claim, handler)).await
        }
    }

    pub(super) async fn deliver_batch(&self, messages: &[Message]) -> Vec<Delivered> {
        let claims = messages.iter().map(|message| Ok(message.claim.clone()));
        let handler = async |tx: &mut Tx<'_>, index: usize| messages[index].handle(tx).await;
        let results = if self.replays {
            Box::pin(replay_batch(&self.world.pool, claims, handler)).await
        } else {
            Box::pin(deliver_batch(&self.world.pool, claims, handler)).await
        };
        results.unwrap_or_else(|error| panic!("the whole batch failed: {error}\n{}", list(messages)))
    }

    pub(super) async fn effects_of(&self, key: &str) -> i64 {
        self.world.number(&format!("SELECT count(*) FROM effects WHERE id = '{key}'")).await
    }

    /// Describes every row, apart from times and tokens.
    async fn rows(&self) -> Vec<String> {
        let text = if DATABASE == "MySQL" { "char" } else { "text" };
        let key = crate::KEY;
        let mut rows = Vec::new();
        for (table, columns) in [
            ("effects", "id"),
            ("orders", "customer"),
            ("stock", "items"),
            ("processed_messages", &format!("consumer, ' ', {key}")),
            ("processed_messages_positions", "entity, ' ', number"),
        ] {
            let sql = AssertSqlSafe(format!("SELECT CAST(concat('{table}: ', {columns}) AS {text}) FROM {table}"));
            rows.extend(sqlx::query_scalar::<_, String>(sql).fetch_all(&self.world.pool).await.unwrap());
        }
        rows.sort();
        rows
    }
}

pub(super) struct Comparison {
    pub(super) batched: Shop,
    pub(super) single: Shop,
}

impl Comparison {
    pub(super) async fn new(foreign_key: ForeignKey) -> Self {
        Self { batched: Shop::new(foreign_key).await, single: Shop::new(foreign_key).await }
    }

    pub(super) async fn reset(&self) {
        tokio::join!(self.batched.reset(), self.single.reset());
    }

    /// Asserts that both ways give the same results and rows. Returns a label for each result.
    ///
    /// A batch may run a body several times. Each single delivery behaves like the last of those runs.
    pub(super) async fn check(&self, messages: &[Message]) -> Vec<&'static str> {
        let results = self.batched.deliver_batch(messages).await;
        let context = list(messages);

        let mut expected = Vec::new();
        let mut held_back = HashSet::new();
        for (message, batched) in messages.iter().zip(&results) {
            if message.entity.is_some_and(|entity| held_back.contains(&entity)) {
                expected.push("held back".to_owned());
                continue;
            }
            message.runs.update(|runs| runs.saturating_sub(1));
            // Alone, its later steps would run outside the transaction, and could commit what the batch has rolled back.
            message.stops_at_failed_begin.set(may_be_contained(batched));
            let result = self.single.deliver(message).await;
            message.stops_at_failed_begin.set(false);
            if let Err(error) = &result
                && !matches!(Error::find(error), Some(Error::FingerprintMismatch { .. }))
            {
                held_back.extend(message.entity);
            }
            let is_contained = message.has_stopped.take() && is_lost(&result) && label(&result) == "dead letter";
            expected.push(describe(if is_contained { batched } else { &result }));
        }

        assert_eq!(results.iter().map(describe).collect::<Vec<_>>(), expected, "batch against single\n{context}");
        assert_eq!(self.batched.rows().await, self.single.rows().await, "batch against single\n{context}");
        results.iter().map(label).collect()
    }
}

/// On PostgreSQL, a shared transaction survives a failed `begin()` that ends a single delivery's. The body has then
/// committed nothing, so the batch can retry what is otherwise a dead letter.
fn may_be_contained(batched: &Delivered) -> bool {
    DATABASE == "PostgreSQL" && is_lost(batched) && label(batched) == "retry"
}

pub(super) fn is_lost(result: &Delivered) -> bool {
    let error = result.as_ref().err().and_then(|error| Error::find(error));
    matches!(error, Some(Error::TransactionLost { claim_kept: false, .. }))
}

/// Names what a consumer would do with the result.
pub(super) fn label(result: &Delivered) -> &'static str {
    match result {
        Ok(outcome) => outcome.as_str(),
        Err(error) => match (Error::find(error), Disposition::of(error)) {
            (Some(Error::PredecessorFailed { .. }), _) => "held back",
            (_, Disposition::Retry) => "retry",
            (_, Disposition::DeadLetter) => "dead letter",
        },
    }
}

fn describe(result: &Delivered) -> String {
    match (result, label(result)) {
        (Ok(outcome), _) => format!("{outcome:?}"),
        (_, label @ "held back") => label.to_owned(),
        // The text of a server's error can name the database.
        (Err(sqlx::Error::Database(error)), label) if error.code().is_some() => format!("{label}: {:?}", error.code()),
        (Err(error), label) => format!("{label}: {error}"),
    }
}

pub(super) fn list(messages: &[Message]) -> String {
    let line = |Message { key, entity, steps, runs, .. }: &Message| {
        format!("{key}, entity {entity:?}, {} runs: {steps:?}", runs.get())
    };
    messages.iter().map(line).collect::<Vec<_>>().join("\n")
}
