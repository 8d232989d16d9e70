//! Checks `occurred_at` against the database's clock.

use super::delivery::Delivery;
use crate::claim::Claim;
use crate::error::Error;
use crate::store::interface::Store;
use crate::store::timeout::with_timeout;

/// How far a producer's clock may be ahead: a day, in microseconds.
const MAX_CLOCK_SKEW: i64 = 24 * 60 * 60 * 1_000_000;

/// Fails if a message that would run is too old, or would move its entity far into the future.
///
/// The clock must be read after the claims were inserted. A claim that a purge deleted before that has then expired by
/// this reading too.
pub(super) async fn check_timestamps<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &mut Delivery<'_>,
    claimed_at: Option<i64>,
) -> sqlx::Result<()> {
    if delivery.new_messages().all(|index| delivery.claims[index].occurred_at.is_none()) {
        return Ok(());
    }
    let now = match claimed_at {
        Some(time) => time,
        None => with_timeout(DB::now(connection)).await?,
    };
    for index in delivery.new_messages().collect::<Vec<_>>() {
        check_timestamp(&delivery.claims[index], now).inspect_err(|_| delivery.rejected = Some(index))?;
    }
    Ok(())
}

fn check_timestamp(claim: &Claim, now: i64) -> sqlx::Result<()> {
    let Claim { consumer, index, occurred_at: Some(occurred_at), .. } = *claim else { return Ok(()) };

    if occurred_at > now.saturating_add(MAX_CLOCK_SKEW) {
        if claim.position.is_some() {
            return Err(Error::FutureTimestamp { consumer, index }.into());
        }
        tracing::warn!(claim.consumer, claim.key, "`occurred_at` is more than a day in the future; check its unit");
    }

    // A message without a key cannot expire, because positions are never purged.
    if !claim.key.is_empty() && occurred_at < now.saturating_sub(claim.retention_micros()) {
        return Err(Error::Expired { consumer, index }.into());
    }
    Ok(())
}
