//! Control flow, shadowing, temporaries and conditional compilation.

mod labelled_blocks_and_loops {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, rows: Vec<Vec<i64>>) -> sqlx::Result<i64> {
        'body: {
            'rows: for row in &rows {
                for &cents in row {
                    if cents == 0 {
                        continue 'rows;
                    }
                    if cents < 0 {
                        break 'body Ok(cents);
                    }
                    book(tx, cents).await?;
                }
            }
            Ok(0)
        }
    }

    sends!(|pool: &SqlitePool| handle(pool, 1, Vec::new()));
}

mod let_else_moves_a_field {
    use crate::support::{Event, SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<bool> {
        let Some(coupon) = event.coupon else {
            note(tx, event.memo).await?;
            return Ok(false);
        };
        note(tx, coupon).await?;
        Ok(true)
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod arguments_are_shadowed {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent};
    use idempotent_runtime::dead_letter;

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: String, event: Vec<u8>) -> sqlx::Result<usize> {
        let id = id.trim();
        let event: Event = serde_json::from_slice(&event).map_err(dead_letter)?;
        book(tx, event.cents).await?;
        let (tx, mut rx) = tokio::sync::mpsc::unbounded_channel();
        tx.send(id.len()).map_err(std::io::Error::other)?;
        Ok(rx.recv().await.unwrap_or(0))
    }

    sends!(|pool: &SqlitePool, id: String| handle(pool, id, Vec::new()));
}

mod temporaries_are_extended {
    use crate::support::{Event, NOTE, SqlitePool, SqliteTransaction, idempotent};

    struct View<'a> {
        text: &'a String,
    }

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
        let view = View { text: &event.memo.to_uppercase() };
        let label = if event.cents < 0 { &format!("refund {}", event.id) } else { view.text };
        let query = sqlx::query(NOTE).bind(label.as_str());
        query.execute(&mut **tx).await?;
        sqlx::query(NOTE).bind(event.tags.join(",").trim()).execute(&mut **tx).await.map(drop)
    }

    sends!(|pool: &SqlitePool, event: &Event| handle(pool, event));
}

mod two_phase_borrows {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        mut sizes: Vec<usize>,
        out: &mut Vec<usize>,
    ) -> sqlx::Result<()> {
        sizes.push(sizes.len());
        out.insert(out.len() / 2, sizes[0]);
        sizes.truncate(sizes.len() - 1);
        note(tx, format!("{sizes:?} {out:?}")).await
    }

    sends!(|pool: &SqlitePool, out: &mut Vec<usize>| handle(pool, 1, Vec::new(), out));
}

mod conditional_statements {
    use crate::support::{NOTE, SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, memo: String) -> sqlx::Result<()> {
        #[cfg(target_os = "none")]
        let mut audit = missing::pool().begin().await?;
        #[cfg(target_os = "none")]
        sqlx::query(NOTE).bind(memo).execute(&missing.pool).await?;
        #[cfg(debug_assertions)]
        sqlx::query(NOTE).bind(&memo).execute(&mut **tx).await?;
        #[cfg(unix)]
        {
            note(tx, memo).await
        }
        #[cfg(not(unix))]
        {
            note(tx, memo.replace('/', "\\")).await
        }
    }

    sends!(|pool: &SqlitePool, memo: String| handle(pool, 1, memo));
}

mod conditional_parameters {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        #[cfg(target_os = "none")] probe: missing::Probe,
        #[cfg(not(target_os = "none"))] memo: String,
    ) -> sqlx::Result<()> {
        #[cfg(target_os = "none")]
        let memo = probe.read();
        note(tx, memo).await
    }

    sends!(|pool: &SqlitePool, memo: String| handle(pool, 1, memo));
}

mod body_ends_in_a_loop {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, mut left: i64) -> sqlx::Result<i64> {
        let mut parts = 0;
        loop {
            book(tx, left.min(100)).await?;
            (left, parts) = (left - 100, parts + 1);
            if left <= 0 {
                return Ok(parts);
            }
        }
    }

    sends!(|pool: &SqlitePool| handle(pool, 1, 250));
}

mod inner_attribute_and_trailing_return {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, memo: String) -> sqlx::Result<()> {
        #![allow(clippy::needless_return, reason = "the body has no tail expression")]
        note(tx, memo).await?;
        return Ok(());
    }

    sends!(|pool: &SqlitePool, memo: String| handle(pool, 1, memo));
}

mod items_follow_the_statements {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    #[allow(clippy::items_after_statements, reason = "the items are used before they are declared")]
    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, cents: i64) -> sqlx::Result<()> {
        book(tx, round(cents) + CALLS.fetch_add(1, Ordering::Relaxed)).await?;

        use std::sync::atomic::{AtomicI64, Ordering};
        static CALLS: AtomicI64 = AtomicI64::new(0);
        const fn round(cents: i64) -> i64 {
            cents / 5 * 5
        }
        Ok(())
    }

    sends!(|pool: &SqlitePool| handle(pool, 1, 2));
}

mod raw_identifiers {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn r#match(r#in: &mut SqliteTransaction<'_>, id: u64, r#type: String, r#gen: i64) -> sqlx::Result<()> {
        note(r#in, r#type).await?;
        book(r#in, r#gen).await
    }

    sends!(|pool: &SqlitePool, kind: String| r#match(pool, 1, kind, 2));
}

mod value_that_is_not_send_ends_in_a_block {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};
    use std::rc::Rc;

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, memo: String) -> sqlx::Result<usize> {
        let text = {
            let shared: Rc<str> = Rc::from(memo);
            shared.to_uppercase()
        };
        note(tx, text).await?;
        let after = Rc::new(id.to_string());
        Ok(after.len())
    }

    sends!(|pool: &SqlitePool, memo: String| handle(pool, 1, memo));
}
