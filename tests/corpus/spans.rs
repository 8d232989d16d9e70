//! `#[tracing::instrument]` above and below the attribute.

mod above_with_fields {
    use crate::support::{Event, SqlitePool, SqliteTransaction, idempotent, note};

    #[tracing::instrument(skip(tx, event), fields(id = %event.id, cents = event.cents), err)]
    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<()> {
        note(tx, event.memo).await
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod below_with_ret {
    use crate::support::{Event, SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{event.id}")]
    #[tracing::instrument(skip(tx), ret, err(Debug))]
    async fn handle(tx: &mut SqliteTransaction<'_>, mut event: Event) -> sqlx::Result<Vec<String>> {
        event.tags.dedup();
        note(tx, event.tags.join(",")).await?;
        Ok(event.tags)
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod above_on_mut_self {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    #[derive(Debug)]
    struct Tally {
        total: i64,
    }

    impl Tally {
        #[tracing::instrument(skip(tx), fields(before = self.total, after))]
        #[idempotent(key = "{id}")]
        async fn add(mut self, tx: &mut SqliteTransaction<'_>, id: u64, cents: i64) -> sqlx::Result<i64> {
            self.total += cents;
            tracing::Span::current().record("after", self.total);
            book(tx, self.total).await?;
            Ok(self.total)
        }
    }

    sends!(|tally: Tally, pool: &SqlitePool| tally.add(pool, 1, 2));
}

mod below_on_arc_self {
    use crate::support::{Event, INSERT, SqlitePool, SqliteTransaction, idempotent};
    use std::sync::Arc;

    struct Service {
        region: String,
    }

    impl Service {
        #[idempotent(key = "{event.id}", sender = "{self.region}")]
        #[tracing::instrument(skip_all, fields(region = %self.region))]
        async fn handle(self: Arc<Self>, tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
            tracing::info!(event.cents, ?event.coupon, %self.region, "booking");
            sqlx::query(INSERT).bind(event.cents).execute(&mut **tx).await?;
            Ok(())
        }
    }

    sends!(|service: Arc<Service>, pool: &SqlitePool, event: &Event| service.handle(pool, event));
}

mod above_with_a_pattern_and_a_cell {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};
    use std::cell::Cell;

    #[tracing::instrument(level = "debug", skip(tx, tries), ret)]
    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, (id, memo): (u64, String), tries: Cell<u8>) -> sqlx::Result<u8> {
        note(tx, memo).await?;
        tries.set(tries.get() + 1);
        Ok(tries.get())
    }

    sends!(|pool: &SqlitePool, message: (u64, String), tries: Cell<u8>| handle(pool, message, tries));
}

mod above_returns_impl_trait {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    #[tracing::instrument(skip_all)]
    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        amounts: Vec<i64>,
    ) -> sqlx::Result<impl Iterator<Item = i64> + use<>> {
        book(tx, amounts.iter().sum()).await?;
        Ok(amounts.into_iter().filter(|cents| *cents > 0))
    }

    sends!(|pool: &SqlitePool, amounts: Vec<i64>| handle(pool, 1, amounts));
}

mod above_with_batch {
    use crate::support::{Event, SqlitePool, SqliteTransaction, idempotent, note};

    #[tracing::instrument(skip(tx))]
    #[idempotent(key = "{event.id}", batch(name = "handle_all", over = "event"))]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: &Event, source: String) -> sqlx::Result<()> {
        note(tx, source + &event.memo).await
    }

    sends!(|pool: &SqlitePool, events: &[Event], source: String| handle_all(pool, events, source));
}

mod below_through_cfg_attr_with_a_guard {
    use crate::support::{SqliteTransaction, book, idempotent};
    use tokio::sync::MutexGuard;

    #[idempotent(key = "{id}", join)]
    #[cfg_attr(not(test), tracing::instrument(skip(tx, total)))]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, mut total: MutexGuard<'_, i64>) -> sqlx::Result<()> {
        *total += 1;
        book(tx, *total).await
    }

    sends!(|tx: &mut SqliteTransaction<'_>, total: MutexGuard<'_, i64>| handle(tx, 1, total));
}

mod span_inside_the_body {
    use crate::support::{Event, SqlitePool, SqliteTransaction, idempotent, note};
    use tracing::Instrument as _;

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event, parent: tracing::Span) -> sqlx::Result<()> {
        let span = tracing::info_span!(parent: &parent, "write", event.account);
        async move { note(tx, event.memo).await }.instrument(span).await
    }

    sends!(|pool: &SqlitePool, event: Event, parent: tracing::Span| handle(pool, event, parent));
}
