//! Inserts the claims of a delivery, and decides which messages run.

use std::collections::HashSet;
use std::time::Duration;

use tokio::time::Instant;

use super::delivery::Delivery;
use super::{expiry, sequence};
use crate::outcome::Outcome;
use crate::store::interface::{Inserted, Store};
use crate::store::rows::NewClaim;
use crate::store::timeout::with_timeout;

/// Inserts a claim for the first message with each key.
pub(super) async fn insert<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &Delivery<'_>,
    lock_wait: Duration,
) -> sqlx::Result<Inserted> {
    let mut rows: Vec<NewClaim<'_>> =
        (0..delivery.claims.len()).filter_map(|index| delivery.claim_row(index)).collect();
    // Sorted, so that two batches with the same keys cannot deadlock.
    rows.sort_by_key(|row| row.primary_key);
    rows.dedup_by_key(|row| row.primary_key);

    let mut all = Inserted::default();
    for chunk in rows.chunks(DB::MAX_ROWS) {
        let inserted = with_timeout(DB::insert_claims(connection, chunk, lock_wait)).await?;
        all.tokens.extend(inserted.tokens);
        all.scope = inserted.scope;
    }
    Ok(all)
}

/// Sets the outcome of each message, from its claim, its sequence and its age.
pub(super) async fn decide_outcomes<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &mut Delivery<'_>,
    inserted: Inserted,
    lock_wait: Duration,
) -> sqlx::Result<()> {
    let tokens: HashSet<i64> = inserted.tokens.into_iter().collect();
    delivery.scope = inserted.scope;
    delivery.work.outcomes = (0..delivery.claims.len())
        .map(|index| match delivery.claim_row(index) {
            Some(row) if !tokens.contains(&row.token) => Outcome::Duplicate,
            _ => Outcome::Processed(()),
        })
        .collect();

    sequence::keep_order::<DB>(connection, delivery, lock_wait).await?;
    expiry::check_timestamps::<DB>(connection, delivery).await?;
    delivery.handler_start = Some(Instant::now());
    Ok(())
}
