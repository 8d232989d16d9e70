//! Owned arguments, guards and patterns as parameters.

mod fields_move_one_at_a_time {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent, note};

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<String> {
        note(tx, event.memo).await?;
        for tag in event.tags {
            note(tx, tag).await?;
        }
        book(tx, event.cents).await?;
        Ok(event.id)
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod moved_field_is_put_back {
    use crate::support::{Event, SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, mut event: Event) -> sqlx::Result<Event> {
        note(tx, event.memo).await?;
        event.memo = String::new();
        Ok(event)
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod moved_on_one_branch {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, memo: String, keep: bool) -> sqlx::Result<()> {
        if keep { note(tx, memo).await } else { note(tx, memo.len().to_string()).await }
    }

    sends!(|pool: &SqlitePool, memo: String| handle(pool, 1, memo, true));
}

mod copy_arguments_are_mutated {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, mut left: i64, mut shares: [i64; 3]) -> sqlx::Result<i64> {
        shares.sort_unstable();
        for share in shares {
            left -= share;
            book(tx, share).await?;
        }
        Ok(left)
    }

    sends!(|pool: &SqlitePool| handle(pool, 1, 10, [1, 2, 3]));
}

mod receiver_is_send_but_not_sync {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use std::sync::mpsc::Receiver;

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, amounts: Receiver<i64>) -> sqlx::Result<()> {
        loop {
            let next = amounts.try_recv();
            let Ok(cents) = next else { return Ok(()) };
            book(tx, cents).await?;
        }
    }

    sends!(|pool: &SqlitePool, amounts: Receiver<i64>| handle(pool, 1, amounts));
}

mod keyed_argument_is_send_but_not_sync {
    use crate::support::{NOTE, SqlitePool, SqliteTransaction, idempotent};
    use std::cell::RefCell;

    struct Upload {
        id: String,
        chunks: RefCell<Vec<String>>,
    }

    #[idempotent(key = "{upload.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, upload: Upload) -> sqlx::Result<usize> {
        let body = upload.chunks.borrow().concat();
        sqlx::query(NOTE).bind(body).execute(&mut **tx).await?;
        Ok(upload.id.len())
    }

    sends!(|pool: &SqlitePool, upload: Upload| handle(pool, upload));
}

mod tail_expression_borrows_a_ref_cell {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use std::cell::RefCell;

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, log: RefCell<Vec<i64>>) -> sqlx::Result<usize> {
        book(tx, 1).await?;
        log.borrow_mut().push(1);
        Ok(log.borrow().len())
    }

    sends!(|pool: &SqlitePool, log: RefCell<Vec<i64>>| handle(pool, 1, log));
}

mod guard_is_written_through {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent};
    use tokio::sync::MutexGuard;

    #[idempotent(key = "{event.id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        event: &Event,
        mut balance: MutexGuard<'_, i64>,
    ) -> sqlx::Result<()> {
        book(tx, event.cents).await?;
        *balance += event.cents;
        Ok(())
    }

    sends!(|pool: &SqlitePool, event: &Event, balance: MutexGuard<'_, i64>| handle(pool, event, balance));
}

mod aliased_guard_is_never_named {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use std::cell::Cell;

    type Turn = tokio::sync::OwnedMutexGuard<Cell<u8>>;

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        _turn: Turn,
        _: tokio::sync::OwnedSemaphorePermit,
    ) -> sqlx::Result<()> {
        book(tx, 1).await
    }

    sends!(|pool: &SqlitePool, turn: Turn, permit: tokio::sync::OwnedSemaphorePermit| handle(pool, 1, turn, permit));
}

mod aliased_guard_is_downgraded {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use std::collections::HashMap;

    type Prices<'a> = tokio::sync::RwLockWriteGuard<'a, HashMap<String, i64>>;

    #[idempotent(key = "{sku}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, sku: String, mut prices: Prices<'_>) -> sqlx::Result<()> {
        *prices.entry(sku).or_default() += 1;
        let prices = prices.downgrade();
        book(tx, prices.values().sum()).await
    }

    sends!(|pool: &SqlitePool, sku: String, prices: Prices<'_>| handle(pool, sku, prices));
}

mod guard_is_dropped_early {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use std::collections::VecDeque;
    use tokio::sync::OwnedMutexGuard;

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        queue: OwnedMutexGuard<VecDeque<i64>>,
    ) -> sqlx::Result<()> {
        let first = queue.front().copied();
        drop(queue);
        book(tx, first.unwrap_or(0)).await
    }

    sends!(|pool: &SqlitePool, queue: OwnedMutexGuard<VecDeque<i64>>| handle(pool, 1, queue));
}

mod std_guard_ends_before_the_await {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use std::sync::Arc;
    use std::sync::{Mutex, PoisonError};

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, rates: Arc<Mutex<Vec<i64>>>) -> sqlx::Result<usize> {
        let rate = {
            let rates = rates.lock().unwrap_or_else(PoisonError::into_inner);
            rates.iter().sum()
        };
        book(tx, rate).await?;
        Ok(rates.lock().map_or(0, |rates| rates.len()))
    }

    sends!(|pool: &SqlitePool, rates: Arc<Mutex<Vec<i64>>>| handle(pool, 1, rates));
}

mod struct_pattern_parameter {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        Event { id, memo: mut text, cents, .. }: Event,
    ) -> sqlx::Result<()> {
        text.push_str(&id);
        note(tx, text).await?;
        book(tx, cents).await
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod extractor_patterns {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent};
    use std::sync::Arc;

    struct State<T>(T);
    struct Path<T>(T);
    struct Json<T>(T);

    #[idempotent(key = "{event.id}", sender = "{tenant}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        State(fee): State<Arc<i64>>,
        Path((tenant, _)): Path<(String, u32)>,
        Json(event): Json<Event>,
    ) -> sqlx::Result<Json<String>> {
        book(tx, event.cents - *fee).await?;
        Ok(Json(event.memo))
    }

    sends!(|pool: &SqlitePool, fee: State<Arc<i64>>, path: Path<(String, u32)>, event: Json<Event>| handle(
        pool, fee, path, event
    ));
}

mod reference_array_and_at_patterns {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        &(id, cents): &(u64, i64),
        [first, rest @ ..]: [String; 3],
        whole @ (low, _): (i64, i64),
    ) -> sqlx::Result<()> {
        note(tx, first + &rest.join(",")).await?;
        book(tx, cents.clamp(low, whole.1)).await
    }

    sends!(|pool: &SqlitePool, lines: [String; 3]| handle(pool, &(1, 2), lines, (0, 9)));
}

mod ref_bindings_in_a_parameter {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        (ref head, ref mut lines): (String, Vec<String>),
    ) -> sqlx::Result<()> {
        lines.insert(0, head.clone());
        note(tx, lines.join("\n")).await
    }

    sends!(|pool: &SqlitePool, page: (String, Vec<String>)| handle(pool, 1, page));
}

mod packed_struct_fields_are_copied {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent, note};

    #[repr(C, packed)]
    struct Frame {
        kind: u8,
        cents: i64,
        crc: u32,
    }

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, mut frame: Frame) -> sqlx::Result<u32> {
        frame.cents += i64::from(frame.kind);
        book(tx, frame.cents).await?;
        note(tx, format!("{:x}", { frame.crc })).await?;
        Ok(frame.crc)
    }

    sends!(|pool: &SqlitePool, frame: Frame| handle(pool, 1, frame));
}

mod packed_struct_gives_up_a_string {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    #[repr(C, packed)]
    struct Record {
        kind: u8,
        body: String,
    }

    #[idempotent(key = "{record.kind}:{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, record: Record) -> sqlx::Result<u8> {
        note(tx, record.body).await?;
        Ok(record.kind)
    }

    sends!(|pool: &SqlitePool, record: Record| handle(pool, 1, record));
}

mod argument_with_drop_is_emptied {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent, note};

    struct Lease {
        holder: Option<String>,
        cents: i64,
    }

    impl Drop for Lease {
        fn drop(&mut self) {
            tracing::debug!(holder = ?self.holder, "released");
        }
    }

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, mut lease: Lease) -> sqlx::Result<()> {
        if let Some(holder) = lease.holder.take() {
            note(tx, holder).await?;
        }
        book(tx, lease.cents).await
    }

    sends!(|pool: &SqlitePool, lease: Lease| handle(pool, 1, lease));
}

mod result_borrows_through_an_owned_argument {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    struct Buffer<'a> {
        bytes: &'a mut [u8],
    }

    #[idempotent(key = "{id}")]
    async fn handle<'a>(tx: &mut SqliteTransaction<'_>, id: u64, buffer: Buffer<'a>) -> sqlx::Result<&'a mut [u8]> {
        note(tx, format!("{:?}", buffer.bytes)).await?;
        Ok(&mut buffer.bytes[1..])
    }

    sends!(|pool: &SqlitePool, buffer: Buffer<'_>| handle(pool, 1, buffer));
}

mod slice_argument_is_advanced {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        mut slots: &mut [i64],
        mut label: &str,
    ) -> sqlx::Result<()> {
        while let [first, rest @ ..] = slots {
            book(tx, std::mem::take(first)).await?;
            slots = rest;
        }
        label = label.trim();
        note(tx, label.to_owned()).await
    }

    sends!(|pool: &SqlitePool, slots: &mut [i64]| handle(pool, 1, slots, "a"));
}

mod one_argument_is_stored_in_another {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};
    use std::borrow::Cow;

    #[idempotent(key = "{id}")]
    async fn handle<'a>(
        tx: &mut SqliteTransaction<'_>,
        id: &'a str,
        mut seen: Vec<&'a str>,
        mut memo: Cow<'a, str>,
    ) -> sqlx::Result<usize> {
        seen.push(id);
        memo.to_mut().push_str(&seen.concat());
        note(tx, memo.into_owned()).await?;
        Ok(seen.len())
    }

    sends!(|pool: &SqlitePool, id: &str| handle(pool, id, Vec::new(), Cow::Borrowed(id)));
}

mod argument_is_only_matched {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent, note};

    enum Command {
        Close,
        Pay(i64),
        Rename(String),
    }

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        command: Command,
        reason: Option<String>,
    ) -> sqlx::Result<()> {
        match (command, &reason) {
            (Command::Pay(cents @ 1..), _) => book(tx, cents).await,
            (Command::Rename(name), None) if !name.is_empty() => note(tx, name).await,
            _ => book(tx, i64::from(matches!(reason, Some(ref text) if text == "fraud"))).await,
        }
    }

    sends!(|pool: &SqlitePool, command: Command| handle(pool, 1, command, None));
}
