//! Checks `occurred_at` against the database's clock.

use crate::claim::Claim;
use crate::error::Error;
use crate::outcome::Outcome;
use crate::store::interface::Store;

/// A day, in microseconds.
const DAY: i64 = 24 * 60 * 60 * 1_000_000;

/// Refuses messages that may have been processed and purged.
pub(super) async fn refuse_expired<DB: Store>(
    connection: &mut DB::Connection,
    claims: &[Claim],
    outcomes: &[Outcome<()>],
) -> sqlx::Result<()> {
    let new = claims.iter().zip(outcomes).filter(|(_, outcome)| outcome.is_processed());
    // Positions are never purged.
    let keyed = new.filter(|(claim, _)| !claim.key.is_empty());
    let dated = keyed.filter_map(|(claim, _)| Some((claim, claim.occurred_at?))).collect::<Vec<_>>();
    if dated.is_empty() {
        return Ok(());
    }
    let now = DB::number(connection, DB::NOW).await?;
    if let Some((claim, _)) = dated.iter().find(|(_, time)| *time > now.saturating_add(DAY)) {
        tracing::warn!(
            claim.consumer,
            claim.key,
            "the message says that it comes from the future: seconds or milliseconds?"
        );
    }
    match dated.into_iter().find(|(claim, time)| *time < now.saturating_sub(claim.retention_micros())) {
        Some((Claim { consumer, index, .. }, _)) => Err(Error::Expired { consumer, index: *index }.into()),
        None => Ok(()),
    }
}
