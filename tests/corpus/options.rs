//! Bodies under `batch`, `each`, `join`, `replay` and `sequence`.

mod batch_clones_a_mutable_argument {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent, note};

    #[idempotent(key = "{event.id}", batch(name = "handle_all", over = "event"))]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        event: &Event,
        mut labels: Vec<String>,
        fee: i64,
    ) -> sqlx::Result<usize> {
        labels.extend_from_slice(&event.tags);
        note(tx, labels.join(",")).await?;
        book(tx, event.cents - fee).await?;
        Ok(labels.len())
    }

    sends!(|pool: &SqlitePool, event: &Event| handle(pool, event, Vec::new(), 1));
    sends!(|pool: &SqlitePool, events: &[Event]| handle_all(pool, events, Vec::new(), 1));
}

mod batch_method_is_generic {
    use crate::support::{Event, INSERT, SqlitePool, SqliteTransaction, idempotent};

    struct Ledger<R> {
        rate: R,
    }

    impl<R: Fn(i64) -> i64 + Sync> Ledger<R> {
        #[idempotent(key = "{event.id}", batch(name = "post_all", over = "event"))]
        async fn post<const FEE: i64>(&self, tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
            sqlx::query(INSERT).bind((self.rate)(event.cents) - FEE).execute(&mut **tx).await?;
            Ok(())
        }
    }

    sends!(|ledger: &Ledger<fn(i64) -> i64>, pool: &SqlitePool, events: &[Event]| ledger.post_all::<5>(pool, events));
}

mod batch_body_has_a_static {
    use crate::support::{Event, SqlitePool, SqliteTransaction, idempotent, note};
    use std::sync::Arc;
    use std::sync::LazyLock;

    #[idempotent(
        sequence(entity = "{event.account}", number = "event.version"),
        batch(name = "handle_all", over = "event")
    )]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: &Event, suffix: Arc<str>) -> sqlx::Result<()> {
        static PREFIX: LazyLock<String> = LazyLock::new(|| "memo".repeat(2));
        note(tx, format!("{}{}{suffix}", *PREFIX, event.memo)).await
    }

    sends!(|pool: &SqlitePool, events: &[Event], suffix: Arc<str>| handle_all(pool, events, suffix));
}

mod each_consumes_the_list {
    use crate::support::{Event, SqlitePool, SqliteTransaction, idempotent};

    #[idempotent(key = "{event.id}", each = "event in events")]
    async fn handle(tx: &mut SqliteTransaction<'_>, events: Vec<Event>) -> sqlx::Result<u64> {
        let (cents, memos): (Vec<_>, Vec<_>) = events.into_iter().map(|event| (event.cents, event.memo)).unzip();
        let insert = "INSERT INTO ledger (cents, memo) VALUES ($1, $2)";
        Ok(sqlx::query(insert)
            .bind(cents.iter().sum::<i64>())
            .bind(memos.concat())
            .execute(&mut **tx)
            .await?
            .rows_affected())
    }

    sends!(|pool: &SqlitePool, events: Vec<Event>| handle(pool, events));
}

mod each_sorts_borrowed_items_in_a_method {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent};
    use std::cell::Cell;

    struct Importer {
        imported: usize,
    }

    impl Importer {
        #[idempotent(key = "{event.id}", each = "event in events")]
        async fn import(
            &mut self,
            tx: &mut SqliteTransaction<'_>,
            mut events: Vec<&Event>,
            fee: Cell<i64>,
        ) -> sqlx::Result<()> {
            events.sort_by_key(|event| event.account);
            for event in &events {
                let cents = event.cents - fee.take();
                book(tx, cents).await?;
            }
            self.imported += events.len();
            Ok(())
        }
    }

    sends!(|importer: &mut Importer, pool: &SqlitePool, events: Vec<&Event>| importer.import(
        pool,
        events,
        Cell::new(1)
    ));
}

mod join_calls_another_handler {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent, note};
    use idempotent_runtime::Outcome;

    #[idempotent(key = "{id}", join)]
    async fn inner(tx: &mut SqliteTransaction<'_>, id: &str, memo: String) -> sqlx::Result<usize> {
        let length = memo.len();
        note(tx, memo).await?;
        Ok(length)
    }

    #[idempotent(sequence(entity = "{event.account}", number = "event.version", consecutive_from = 1))]
    async fn outer(tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<()> {
        if let Outcome::Processed(1..) = inner(tx, &event.id, event.memo).await? {
            book(tx, event.cents).await?;
        }
        Ok(())
    }

    sends!(|pool: &SqlitePool, event: Event| outer(pool, event));
}

mod join_with_named_lifetimes {
    use crate::support::{Event, SqliteTransaction, book, idempotent};

    #[idempotent(key = "{event.id}", join)]
    async fn handle<'a, 'c: 'a>(tx: &'a mut SqliteTransaction<'c>, event: &'a Event) -> sqlx::Result<&'a str> {
        book(tx, event.cents).await?;
        Ok(&event.memo)
    }

    sends!(|tx: &mut SqliteTransaction<'_>, event: &Event| handle(tx, event));
}

mod replay_moves_the_fingerprinted_body {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent};

    #[derive(serde::Deserialize, serde::Serialize)]
    struct Receipt<T> {
        row: i64,
        echo: T,
    }

    #[idempotent(key = "{key}", sender = "{account}", fingerprint = "{body}", retention = "1d", replay)]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        account: i64,
        key: Option<String>,
        mut body: serde_json::Value,
    ) -> sqlx::Result<Receipt<serde_json::Value>> {
        let cents = body["cents"].take().as_i64();
        let row = sqlx::query_scalar("INSERT INTO ledger (cents) VALUES ($1) RETURNING id")
            .bind(cents)
            .fetch_one(&mut **tx)
            .await?;
        Ok(Receipt { row, echo: body })
    }

    sends!(|pool: &SqlitePool, body: serde_json::Value| handle(pool, 1, None, body));
}

mod replay_is_generic {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    #[idempotent(key = "{id}", replay, isolation = "serializable", wait = "0s", allow(replay_without_sender))]
    async fn handle<T>(
        tx: &mut SqliteTransaction<'_>,
        id: &str,
        make: impl FnOnce() -> T,
    ) -> sqlx::Result<Result<T, String>>
    where
        T: serde::Serialize + serde::de::DeserializeOwned,
    {
        book(tx, 1).await?;
        Ok(if id.starts_with("test") { Err("declined".into()) } else { Ok(make()) })
    }

    sends!(|pool: &SqlitePool| handle(pool, "a", || 7_u8));
}

mod sequence_fields_are_changed_and_moved {
    use crate::support::{Event, SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{event.id}", sequence(entity = "{event.memo}", number = "event.version", ties = "run"))]
    async fn handle(tx: &mut SqliteTransaction<'_>, mut event: Box<Event>) -> sqlx::Result<Event> {
        event.version += 1;
        note(tx, std::mem::take(&mut event.memo)).await?;
        Ok(Event { coupon: None, ..*event })
    }

    sends!(|pool: &SqlitePool, event: Box<Event>| handle(pool, event));
}

mod claim_is_captured_by_a_closure {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};
    use idempotent_runtime::Claim;

    #[idempotent(key = "{order}", consumer = "shop.charge")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        #[claim] claim: &Claim,
        order: String,
        steps: Vec<&'static str>,
    ) -> sqlx::Result<String> {
        let keys: Vec<_> = steps.into_iter().map(|step| claim.idempotency_key(step)).collect();
        note(tx, format!("{keys:?}")).await?;
        Ok(order)
    }

    sends!(|pool: &SqlitePool, order: String| handle(pool, order, Vec::new()));
}
