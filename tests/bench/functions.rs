//! The handlers of [`handlers`](crate::handlers), with the library's functions in place of the attribute.

use std::time::Duration;

use idempotent_runtime::{Claim, Ties, deliver, deliver_batch, join, per_message, replay};
use sqlx::{Pool, Transaction};

use crate::backend::Backend;
use crate::handlers::{Credit, apply};
use crate::trial::Variant;

const CONSUMER: &str = "bench.functions";
const RETENTION: Duration = Duration::from_hours(7 * 24);

pub(crate) async fn single<DB: Backend>(pool: &Pool<DB>, variant: Variant, event: &Credit) -> sqlx::Result<()> {
    let claim = claim(variant, event)?;
    let handler = async |tx: &mut Transaction<'_, DB>| apply(tx, event).await.map(|()| event.receipt());
    match variant {
        Variant::Replay => replay(pool, &claim, handler).await.map(drop),
        Variant::Join => {
            let mut tx = pool.begin().await?;
            _ = join(&mut tx, &claim, handler).await?;
            tx.commit().await
        }
        _ => deliver(pool, &claim, handler).await.map(drop),
    }
}

pub(crate) async fn batch<DB: Backend>(pool: &Pool<DB>, events: &[Credit]) -> sqlx::Result<()> {
    let claims: Vec<_> = events.iter().map(|event| claim(Variant::Key, event)).collect();
    let handler = async |tx: &mut Transaction<'_, DB>, index: usize| apply(tx, &events[index]).await;
    per_message(deliver_batch(pool, claims, handler).await)?.try_for_each(|result| result.map(drop))
}

fn claim(variant: Variant, event: &Credit) -> sqlx::Result<Claim> {
    let by_key = || Claim::new(CONSUMER, &event.id);
    Ok(match variant {
        Variant::Key | Variant::Join => by_key()?,
        Variant::Replay => by_key()?.sender("bench"),
        Variant::OccurredAt => by_key()?.occurred_at(event.created).retention(RETENTION),
        Variant::Sequence => Claim::in_sequence(CONSUMER, event.stream, event.number)?,
        Variant::KeyAndSequence => by_key()?.sequence(event.stream, event.number).ties(Ties::Skip),
    })
}
