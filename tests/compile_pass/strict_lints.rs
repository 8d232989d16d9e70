//! Generated code triggers no lint. This file is built as an example, so that its crate-level lints apply to it alone.

#![forbid(unsafe_code)]
// In other releases of Rust, these groups have other lints.
#![cfg_attr(snapshot_rust, deny(warnings, unused, nonstandard_style, future_incompatible))]
#![cfg_attr(snapshot_rust, deny(rust_2018_idioms, let_underscore))]
#![deny(missing_docs, single_use_lifetimes, unused_lifetimes, unused_qualifications, unreachable_pub)]
#![deny(elided_lifetimes_in_paths, explicit_outlives_requirements, trivial_casts, trivial_numeric_casts)]
#![deny(let_underscore_drop, redundant_lifetimes, unit_bindings, unnameable_types, variant_size_differences)]
#![deny(clippy::all, clippy::pedantic, clippy::nursery, clippy::restriction)]
#![expect(clippy::blanket_clippy_restriction_lints, reason = "the point of this file")]
#![expect(clippy::implicit_return, reason = "contradicts `needless_return`")]
#![expect(clippy::question_mark_used, reason = "how people write handlers")]
#![expect(clippy::missing_inline_in_public_items, reason = "handlers are not inlined")]
#![expect(clippy::single_call_fn, reason = "a handler is called in one place")]
#![expect(clippy::missing_docs_in_private_items, reason = "the file is long enough")]
#![expect(clippy::pub_with_shorthand, reason = "contradicts `pub_without_shorthand`")]

use core::fmt::Display;

use idempotent_runtime::{Claim, KeyPart, UnixSeconds, idempotent};
use sqlx::{PgConnection, SqlitePool, SqliteTransaction};

type Transaction<'tx> = SqliteTransaction<'tx>;
type Nothing = sqlx::Result<()>;

#[derive(Clone, Copy, KeyPart)]
struct Id(u64);

#[derive(KeyPart)]
struct Wrapped<T: KeyPart>(T);

#[derive(KeyPart)]
enum Kind {
    #[key_part("credit")]
    Credit,
}

struct CreditGranted {
    cents: i64,
    created: UnixSeconds,
    id: Id,
    kind: Kind,
}

/// Written in a body, these calls would trigger lints, whose fixes would replace the whole template.
///
/// # Errors
///
/// Returns database errors.
#[idempotent(key = "{id.to_string()}:{part.clone()}")]
pub async fn linted_calls(tx: &mut SqliteTransaction<'_>, id: String, part: u8) -> Nothing {
    sqlx::query("SELECT ?, ?").bind(id).bind(part).execute(&mut **tx).await.map(drop)
}

/// Documented.
///
/// # Errors
///
/// Returns database errors.
#[idempotent(key = "{event.id}:{event.kind}", sender = "{sender}", retention = "30d")]
pub(crate) async fn everything(
    tx: &mut SqliteTransaction<'_>,
    event: &CreditGranted,
    mut count: i64,
    sender: Option<&str>,
    _: Id,
    _ignored: Id,
    #[claim] claim: &Claim,
) -> sqlx::Result<i64> {
    let _done = sqlx::query("SELECT 1").execute(&mut **tx).await?;
    count = count.saturating_add(event.cents);
    if claim.idempotency_key("a").is_empty() {
        return Ok(0);
    }
    Ok(count)
}

// `unused_braces` looks for a single expression on one line.
#[rustfmt::skip]
#[idempotent(key = "{id}")]
async fn one_expression(_tx: &mut SqliteTransaction<'_>, id: Id) -> sqlx::Result<u64> { Ok(id.0) }

#[rustfmt::skip]
#[idempotent(key = "{id}")]
async fn what_cfg_leaves(_tx: &mut SqliteTransaction<'_>, id: Wrapped<Id>) -> sqlx::Result<u64> { #[cfg(any())] return; Ok(id.0.0) }

#[idempotent(key = "{id}")]
async fn lifetimes<'tx, 'db: 'tx>(
    tx: &'tx mut SqliteTransaction<'db>,
    id: Id,
) -> Result<Vec<(u64, Option<Vec<(u64, u8)>>)>, sqlx::Error> {
    let db = sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(vec![(id.0, Some(vec![(db.rows_affected(), 1)]))])
}

#[idempotent(key = "{id}")]
async fn only_in_the_template(tx: &mut PgConnection, id: Option<u8>, name: &str) -> sqlx::Result<()> {
    let _done = sqlx::query(sqlx::AssertSqlSafe(name)).execute(tx).await?;
    Ok(())
}

/// Some lints apply only to public functions.
///
/// # Errors
///
/// Returns database errors.
#[idempotent(key = "{id}")]
pub async fn public(tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    let _done = sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(())
}

#[idempotent(key = "{id}")]
async fn generic<T>(_tx: &mut SqliteTransaction<'_>, id: Id, value: T, #[claim] _claim: &Claim) -> sqlx::Result<String>
where
    T: Display + Send,
{
    Ok(format!("{value}{}", id.0))
}

#[idempotent(key = "{id}")]
async fn aliases(#[tx] tx: &mut Transaction<'_>, id: Id) -> Nothing {
    let _done = sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(())
}

#[idempotent(key = "{event.id}", each = "event in events")]
async fn batch(tx: &mut SqliteTransaction<'_>, events: Vec<CreditGranted>) -> sqlx::Result<usize> {
    let _done = sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(events.len())
}

#[idempotent(key = "{id}", each = "id in ids", sender = "{sender}")]
async fn mutable_batch(
    tx: &mut SqliteTransaction<'_>,
    mut ids: Vec<Id>,
    sender: &str,
    _ignored: &str,
) -> sqlx::Result<usize> {
    let _done = sqlx::query("SELECT 1").execute(&mut **tx).await?;
    ids.clear();
    Ok(ids.len())
}

#[idempotent(
    key = "{event.id}",
    retention = "7d",
    occurred_at = "event.created",
    sequence(entity = "{event.kind}", number = "event.cents", ties = "run"),
    fingerprint = "{event.cents}",
    replay,
    allow(replay_without_sender)
)]
async fn every_option(tx: &mut SqliteTransaction<'_>, event: &CreditGranted) -> sqlx::Result<i64> {
    let _done = sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(event.cents)
}

/// Public, with a batch function.
///
/// # Errors
///
/// Returns database errors.
#[idempotent(key = "{ids[0].to_string()}:{ids[1]}", wait = "1m", batch(name = "indexed_batch", over = "ids"))]
pub async fn indexed(tx: &mut SqliteTransaction<'_>, ids: &[u64], #[claim] claim: &Claim) -> sqlx::Result<String> {
    let _done = sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(claim.idempotency_key("a"))
}

#[idempotent(key = "{event.id}", isolation = "serializable", batch(name = "with_static_batch", over = "event"))]
async fn with_static(_tx: &mut SqliteTransaction<'_>, event: &CreditGranted) -> sqlx::Result<i64> {
    static LIMIT: i64 = 1;
    Ok(event.cents.min(LIMIT))
}

/// Runs in the caller's transaction.
///
/// # Errors
///
/// Returns database errors.
#[idempotent(key = "{id}", join)]
pub async fn joined(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<u64> {
    Ok(id)
}

async fn save(tx: &mut SqliteTransaction<'_>, cents: i64) -> sqlx::Result<i64> {
    sqlx::query_scalar("SELECT ?").bind(cents).fetch_one(&mut **tx).await
}

// The helper's argument and the owned event's field each get a probe.
#[idempotent(key = "{event.id}")]
async fn probed(tx: &mut SqliteTransaction<'_>, event: CreditGranted) -> sqlx::Result<i64> {
    save(tx, event.cents).await
}

async fn callers(pool: &SqlitePool, pg: &sqlx::PgPool) -> sqlx::Result<()> {
    let id = Id(1);
    let event = CreditGranted { cents: 1, created: UnixSeconds(1), id, kind: Kind::Credit };
    everything(pool, &event, 0, None, id, id).await?;
    one_expression(pool, id).await?;
    what_cfg_leaves(pool, Wrapped(id)).await?;
    lifetimes(pool, id).await?;
    only_in_the_template(pg, None, "SELECT 1").await?;
    public(pool, 1).await?;
    joined(&mut pool.begin().await?, 1).await?;
    generic(pool, id, "a").await?;
    aliases(pool, id).await?;
    batch(pool, vec![]).await?;
    mutable_batch(pool, vec![id], "a", "b").await?;
    every_option(pool, &event).await?;
    probed(pool, event).await?;
    Ok(())
}

fn main() {
    let _ = callers;
}
