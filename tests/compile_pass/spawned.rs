//! The futures are `Send`, whatever the handler borrows and whichever options it uses.

use std::fmt::Display;

use idempotent_runtime::{Claim, KeyPart, UnixSeconds, idempotent};
use sqlx::{Connection as _, Row as _, Sqlite, SqliteConnection, SqlitePool, SqliteTransaction, Transaction};

#[derive(Clone)]
struct Event {
    id: String,
    created: UnixSeconds,
    version: u32,
}

struct Shop<T> {
    name: T,
    prices: Vec<u32>,
}

#[idempotent(key = "{event.id}", occurred_at = "event.created", retention = "7d")]
async fn borrowing<'a>(
    tx: &mut SqliteTransaction<'_>,
    event: &'a Event,
    names: &[&'a str],
    shown: &(dyn Display + Sync),
    #[claim] claim: &Claim,
) -> sqlx::Result<&'a str> {
    for name in names {
        let key = claim.idempotency_key(name);
        sqlx::query("SELECT ?, ?").bind(key).bind(shown.to_string()).execute(&mut **tx).await?;
    }
    let rows = sqlx::query("SELECT 1").fetch_all(&mut **tx).await?;
    Ok(if rows.is_empty() { names[0] } else { &event.id })
}

#[idempotent(
    key = "{event.id}:{event.version}",
    sequence(entity = "{event.id}", number = "event.version", ties = "skip"),
    replay,
    allow(replay_without_sender)
)]
async fn nested(conn: &mut SqliteConnection, event: Event, apply: impl AsyncFn(i64) -> i64) -> anyhow::Result<i64> {
    let mut inner = conn.begin().await?;
    let number = sqlx::query("SELECT 1").fetch_one(&mut *inner).await?.try_get::<i64, _>(0)?;
    inner.commit().await?;
    Ok(apply(number + i64::from(event.version)).await)
}

#[idempotent(key = "{shop}:{event.id}", each = "event in events")]
async fn batch(tx: &mut Transaction<'_, Sqlite>, mut events: Vec<Event>, shop: &str) -> sqlx::Result<Vec<Event>> {
    sqlx::query("SELECT ?").bind(shop).execute(&mut **tx).await?;
    events.retain(|event| event.version > 1);
    Ok(events)
}

#[idempotent(key = "{id}", each = "id in ids")]
async fn borrowed_batch(tx: &mut SqliteTransaction<'_>, ids: Vec<&str>) -> sqlx::Result<usize> {
    sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(ids.len())
}

impl<T: KeyPart + Display + Send + Sync> Shop<T> {
    #[idempotent(key = "{self.name}:{event.id}")]
    async fn sell(&mut self, tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<String> {
        for price in &mut self.prices {
            *price += 1;
            sqlx::query("SELECT ?").bind(*price).execute(&mut **tx).await?;
        }
        Ok(format!("{}{}", self.name, event.id))
    }
}

async fn callers(pool: SqlitePool, event: Event) -> anyhow::Result<()> {
    borrowing(&pool, &event, &["a", "b"], &1).await?;
    nested(&pool, event.clone(), async |number| number + 1).await?;
    batch(&pool, vec![event.clone()], "eu").await?;
    borrowed_batch(&pool, vec![&event.id]).await?;
    Shop { name: "eu", prices: vec![1] }.sell(&pool, &event).await?;
    Shop { name: 7_u64, prices: vec![1] }.sell(&pool, &event).await?;
    Ok(())
}

fn spawn(pool: SqlitePool, event: Event) {
    tokio::spawn(callers(pool, event));
}

async fn select(tx: &mut SqliteTransaction<'_>, text: &str) -> sqlx::Result<String> {
    sqlx::query_scalar("SELECT ?").bind(text).fetch_one(&mut **tx).await
}

/// An `Rc` is not `Sync`, so a template takes its contents.
fn claim_of_shared(name: &std::rc::Rc<str>) -> sqlx::Result<Claim> {
    Claim::new("spawned", idempotent_runtime::Template::new("note-{name}", &[&name.as_ref()])?)
}

async fn without_the_attribute(pool: &SqlitePool, events: &[Event], note: &str) -> sqlx::Result<()> {
    use idempotent_runtime::{Template, deliver, deliver_batch, join, join_each, join_replay, replay, replay_batch};

    let claim = claim_of_shared(&note.into())?;
    deliver(pool, &claim, async |tx| select(tx, note).await).await?;
    deliver(pool, &Claim::new("spawned", Template::new("note-{note}", &[&note])?)?, async |tx| select(tx, note).await)
        .await?;
    replay(pool, &claim, async |tx| select(tx, note).await).await?;

    let claims = events.iter().map(|event| Claim::new("spawned", &event.id));
    deliver_batch(pool, claims, async |tx, index| select(tx, &events[index].id).await).await?;
    let claims = events.iter().map(|event| Claim::new("spawned", &event.id));
    replay_batch(pool, claims, async |tx, index| select(tx, &events[index].id).await).await?;

    let mut tx = pool.begin().await?;
    join(&mut tx, &claim, async |tx| select(tx, note).await).await?;
    join_replay(&mut tx, &claim, async |tx| select(tx, note).await).await?;
    join_each(&mut tx, vec![(claim, note.to_owned())], async |tx, notes| select(tx, &notes[0]).await).await?;
    tx.commit().await
}

fn spawn_without_the_attribute(pool: SqlitePool, events: Vec<Event>) {
    tokio::spawn(async move { without_the_attribute(&pool, &events, "note").await });
}
