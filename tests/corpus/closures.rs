//! Closures, async blocks and futures in a body.

mod callbacks_of_each_kind {
    use crate::support::{SqlitePool, SqliteTransaction, assert_send, book, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        price: impl Fn(u64) -> i64,
        mut seen: impl FnMut(i64),
        finish: impl FnOnce() -> String,
    ) -> sqlx::Result<()> {
        let cents = price(id);
        book(tx, cents).await?;
        seen(cents);
        note(tx, finish()).await
    }

    fn is_send(
        pool: &SqlitePool,
        price: impl Fn(u64) -> i64 + Send,
        seen: impl FnMut(i64) + Send,
        finish: Box<dyn FnOnce() -> String + Send>,
    ) {
        assert_send(handle(pool, 1, price, seen, finish));
    }
}

mod closure_returns_early {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent};

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<()> {
        let discount = || -> Option<i64> {
            if event.cents == 0 {
                return None;
            }
            event.coupon.as_ref()?.strip_prefix("OFF")?.parse().ok()
        };
        book(tx, event.cents - discount().unwrap_or(0)).await
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod async_block_catches_errors {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent, note};

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<()> {
        let result: sqlx::Result<_> = async {
            book(tx, event.cents).await?;
            if event.memo.is_empty() {
                return Ok(0);
            }
            note(tx, event.memo.clone()).await?;
            Ok(1)
        }
        .await;
        book(tx, result.inspect_err(|error| tracing::warn!(%error, event.id))?).await
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod async_closure_borrows_the_transaction {
    use crate::support::{SqliteTransaction, book, idempotent};

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, cents: i64) -> sqlx::Result<()> {
        let mut post = async move |sign: i64| book(tx, sign * cents).await;
        post(1).await?;
        post(-1).await
    }
}

mod async_callback_takes_the_connection {
    use crate::support::{SqliteTransaction, book, idempotent};

    #[idempotent(key = "{id}")]
    async fn handle<T>(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        work: impl AsyncFnOnce(&mut sqlx::SqliteConnection) -> sqlx::Result<T>,
    ) -> sqlx::Result<T> {
        book(tx, 0).await?;
        work(tx).await
    }
}

mod futures_as_arguments {
    use crate::support::{SqlitePool, SqliteTransaction, assert_send, book, idempotent};
    use std::future::Future;
    use tokio::sync::oneshot::Receiver;

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        quote: impl Future<Output = i64>,
        mut stop: Receiver<()>,
    ) -> sqlx::Result<()> {
        tokio::pin!(quote);
        let cents = tokio::select! {
            cents = &mut quote => cents,
            _ = &mut stop => return Err(sqlx::Error::WorkerCrashed),
        };
        book(tx, cents).await
    }

    fn is_send(pool: &SqlitePool, quote: impl Future<Output = i64> + Send, stop: Receiver<()>) {
        assert_send(handle(pool, 1, quote, stop));
    }
}

mod joined_futures_share_an_argument {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent};

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<usize> {
        let ((), length) = tokio::try_join!(book(tx, event.cents), async {
            tokio::task::yield_now().await;
            Ok(event.memo.len())
        })?;
        Ok(length)
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod blocking_task_takes_copies {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u32, seed: i64, bytes: Vec<u8>) -> sqlx::Result<i64> {
        let task = tokio::task::spawn_blocking(move || bytes.into_iter().map(i64::from).fold(seed, i64::wrapping_add));
        book(tx, task.await.map_err(std::io::Error::other)?).await?;
        Ok(seed + i64::from(id))
    }

    sends!(|pool: &SqlitePool, bytes: Vec<u8>| handle(pool, 1, 2, bytes));
}

mod returns_a_closure {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        address: String,
    ) -> sqlx::Result<Box<dyn FnOnce(&str) -> String + Send>> {
        note(tx, address.clone()).await?;
        Ok(Box::new(move |subject| format!("{address}: {} ({id})", subject.trim())))
    }

    sends!(|pool: &SqlitePool, address: String| handle(pool, 1, address));
}

mod recursive_inner_function {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use std::future::Future;
    use std::pin::Pin;

    struct Node {
        cents: i64,
        children: Vec<Node>,
    }

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, root: Node) -> sqlx::Result<()> {
        fn walk<'a>(
            tx: &'a mut SqliteTransaction<'_>,
            root: &'a Node,
        ) -> Pin<Box<dyn Future<Output = sqlx::Result<()>> + Send + 'a>> {
            Box::pin(async move {
                for child in &root.children {
                    walk(tx, child).await?;
                }
                book(tx, root.cents).await
            })
        }
        walk(tx, &root).await
    }

    sends!(|pool: &SqlitePool, root: Node| handle(pool, 1, root));
}

mod borrowing_iterator_lives_across_awaits {
    use crate::support::{Event, NOTE, SqlitePool, SqliteTransaction, idempotent};

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event, prefix: String) -> sqlx::Result<()> {
        for tag in event.tags.iter().filter(|tag| tag.starts_with(&prefix)) {
            sqlx::query(NOTE).bind(tag).execute(&mut **tx).await?;
        }
        Ok(())
    }

    sends!(|pool: &SqlitePool, event: Event, prefix: String| handle(pool, event, prefix));
}
