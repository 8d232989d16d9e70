//! An owned argument that the body only borrows lives until after the commit, and the future stays `Send`.

use std::cell::Cell;
use std::fmt::Debug;
use std::sync::{Arc, Mutex};

use idempotent_runtime::idempotent;
use sqlx::{SqlitePool, SqliteTransaction, query};

use super::migrated_pool;

type Events = Arc<Mutex<Vec<&'static str>>>;

/// Stands for a lock guard. The `Cell` makes it `Send` but not `Sync`.
#[derive(Debug)]
struct Guard {
    id: i64,
    uses: Cell<u8>,
    events: Events,
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.events.lock().unwrap().push("drop");
    }
}

impl Guard {
    #[idempotent(key = "{self.id}")]
    async fn owned_receiver(self, _tx: &mut SqliteTransaction<'_>) -> sqlx::Result<u8> {
        Ok(self.uses.get())
    }
}

struct Job {
    payload: String,
    guard: Guard,
}

#[idempotent(key = "{guard.id}")]
async fn only_borrowed(tx: &mut SqliteTransaction<'_>, guard: Guard) -> sqlx::Result<()> {
    query("SELECT 1").execute(&mut **tx).await?;
    guard.uses.set(1);
    Ok(())
}

#[idempotent(key = "{guard.id}")]
async fn field_is_copied(tx: &mut SqliteTransaction<'_>, guard: Guard) -> sqlx::Result<()> {
    query("SELECT ?").bind(guard.id).execute(&mut **tx).await.map(drop)
}

#[idempotent(key = "{guard.id}")]
async fn changed(_tx: &mut SqliteTransaction<'_>, mut guard: Guard) -> sqlx::Result<()> {
    guard.id += 1;
    Ok(())
}

#[idempotent(key = "{id}")]
async fn formatted(_tx: &mut SqliteTransaction<'_>, id: u8, guard: impl Debug) -> sqlx::Result<String> {
    Ok(format!("{guard:?}"))
}

#[idempotent(key = "{job.payload}")]
async fn other_field_is_moved(tx: &mut SqliteTransaction<'_>, job: Job) -> sqlx::Result<()> {
    query("SELECT ?").bind(job.payload).execute(&mut **tx).await.map(drop)
}

struct Order {
    id: i64,
    shop: Option<String>,
    memo: String,
    guard: Guard,
}

#[idempotent(key = "{order.id}", sender = "{order.shop.unwrap_or_default()}")]
async fn template_moves_a_field(tx: &mut SqliteTransaction<'_>, order: Order) -> sqlx::Result<()> {
    query("SELECT ?, ?").bind(order.guard.id).bind(&order.memo).execute(&mut **tx).await.map(drop)
}

#[idempotent(key = "{payload}")]
async fn in_a_pattern(_tx: &mut SqliteTransaction<'_>, Job { payload, guard }: Job) -> sqlx::Result<String> {
    guard.uses.set(1);
    Ok(payload)
}

#[idempotent(key = "{guard.id}", each = "guard in guards")]
async fn owned_items(_tx: &mut SqliteTransaction<'_>, guards: Vec<Guard>) -> sqlx::Result<usize> {
    Ok(guards.len())
}

#[idempotent(key = "{guard.id}")]
async fn moved(_tx: &mut SqliteTransaction<'_>, guard: Guard) -> sqlx::Result<()> {
    drop(guard);
    Ok(())
}

#[idempotent(key = "{name}")]
async fn assigned_and_moved(
    tx: &mut SqliteTransaction<'_>,
    mut name: String,
    mut other: Option<String>,
    counter: &mut Cell<u8>,
) -> sqlx::Result<(String, Option<String>)> {
    query("SELECT 1").execute(&mut **tx).await?;
    name = name.to_uppercase();
    name += "!";
    if counter.get() > 0 {
        other = None;
    }
    Ok((name, other))
}

struct Buffer<'a>(&'a mut String);

#[idempotent(key = "{id}")]
async fn result_borrows<'a>(_tx: &mut SqliteTransaction<'_>, id: u8, buffer: Buffer<'a>) -> sqlx::Result<&'a str> {
    Ok(buffer.0.as_str())
}

#[idempotent(key = "{guard.id}")]
async fn result_borrows_elsewhere<'a>(
    _tx: &mut SqliteTransaction<'_>,
    guard: Guard,
    name: &'a str,
    output: &'a mut String,
) -> sqlx::Result<(&'a str, &'a mut str)> {
    guard.uses.set(1);
    Ok((name, output.as_mut_str()))
}

#[idempotent(key = "{guard.id}")]
async fn beside_a_borrowing_result<'a>(
    _tx: &mut SqliteTransaction<'_>,
    guard: Guard,
    buffer: Buffer<'a>,
) -> sqlx::Result<&'a str> {
    guard.uses.set(1);
    Ok(buffer.0.as_str())
}

#[idempotent(key = "{id}")]
async fn beside_an_output<'a>(
    _tx: &mut SqliteTransaction<'_>,
    id: &'a str,
    mut guard: (Guard, Buffer<'_>),
    output: &mut Vec<&'a str>,
) -> sqlx::Result<()> {
    guard.0.id += 1;
    output.push(id);
    Ok(())
}

#[idempotent(key = "{id}")]
async fn beside_references(_tx: &mut SqliteTransaction<'_>, id: u8, mut job: (Guard, Vec<&str>)) -> sqlx::Result<()> {
    job.1.push("a");
    Ok(())
}

#[idempotent(key = "{id}")]
async fn opaque_result(_tx: &mut SqliteTransaction<'_>, id: u8, buffer: Buffer<'_>) -> sqlx::Result<impl Debug> {
    Ok(buffer.0.as_str())
}

/// The fields are not `Sync`.
#[idempotent(key = "{id}")]
async fn borrows_fields<T: Copy>(
    tx: &mut SqliteTransaction<'_>,
    id: u8,
    matched: Guard,
    compared: Guard,
    generic: (T, u8),
) -> sqlx::Result<T> {
    query("SELECT 1").execute(&mut **tx).await?;
    match matched.uses {
        ref uses if *uses == compared.uses => uses.set(1),
        _ => {}
    }
    Ok(generic.0)
}

fn spawn_generic<T: Copy + Send + 'static>(pool: SqlitePool, guard: fn() -> Guard, value: T) {
    tokio::spawn(async move { borrows_fields(&pool, 1, guard(), guard(), (value, 1)).await });
}

fn spawn(pool: SqlitePool, guard: fn() -> Guard) {
    tokio::spawn(async move {
        only_borrowed(&pool, guard()).await?;
        field_is_copied(&pool, guard()).await?;
        formatted(&pool, 1, guard()).await?;
        guard().owned_receiver(&pool).await?;
        owned_items(&pool, vec![guard()]).await?;
        in_a_pattern(&pool, Job { payload: String::new(), guard: guard() }).await?;
        assigned_and_moved(&pool, String::new(), None, &mut Cell::new(1)).await
    });
}

#[tokio::test]
async fn only_what_the_body_moves_is_dropped_before_the_commit() -> sqlx::Result<()> {
    let pool = migrated_pool().await;
    let events = Events::default();
    let hook_events = Arc::clone(&events);
    pool.acquire().await?.lock_handle().await?.set_commit_hook(move || {
        hook_events.lock().unwrap().push("commit");
        true
    });
    let guard = || Guard { id: 1, uses: Cell::new(0), events: Arc::clone(&events) };
    let job = || Job { payload: "a".to_owned(), guard: guard() };
    let take_events = || std::mem::take(&mut *events.lock().unwrap());

    only_borrowed(&pool, guard()).await?;
    field_is_copied(&pool, guard()).await?;
    changed(&pool, guard()).await?;
    formatted(&pool, 1, guard()).await?;
    guard().owned_receiver(&pool).await?;
    other_field_is_moved(&pool, job()).await?;
    template_moves_a_field(&pool, Order { id: 1, shop: Some("a".into()), memo: String::new(), guard: guard() }).await?;
    beside_a_borrowing_result(&pool, guard(), Buffer(&mut String::new())).await?;
    beside_an_output(&pool, "a", (guard(), Buffer(&mut String::new())), &mut Vec::new()).await?;
    beside_references(&pool, 1, (guard(), Vec::new())).await?;
    in_a_pattern(&pool, job()).await?;
    owned_items(&pool, vec![guard()]).await?;
    result_borrows_elsewhere(&pool, guard(), "a", &mut String::new()).await?;
    assert_eq!(take_events(), ["commit", "drop"].repeat(13));

    moved(&pool, guard()).await?;
    assert_eq!(take_events(), ["drop", "commit"]);
    Ok(())
}
