//! Compares duplicates with the messages that they repeat.

use std::collections::HashMap;

use sqlx::Pool;

use super::delivery::{Delivery, Mode, Original};
use crate::claim::Claim;
use crate::error::Error;
use crate::outcome::Outcome;
use crate::store::guard::read;
use crate::store::interface::Store;
use crate::store::rows::{PrimaryKey, StoredClaim};
use crate::store::timeout::with_timeout;

/// Reads a stored value, or returns `None` if it does not have the type `T`.
pub(crate) type Decode<T> = fn(&Claim, &str) -> Option<T>;

/// Reads the stored claims of the duplicates that have a fingerprint to compare or a value to replay.
pub(crate) async fn load_originals<DB: Store>(pool: &Pool<DB>, delivery: &mut Delivery<'_>) -> sqlx::Result<()> {
    let mut stored = Vec::new();
    for chunk in keys_to_load(delivery).chunks(DB::MAX_ROWS) {
        stored.extend(read(pool, async |connection| DB::fetch_duplicates(connection, chunk).await).await?);
    }
    compare(delivery, &stored);
    Ok(())
}

/// Does the work of [`load_originals`] in the caller's transaction, which may hold the original uncommitted.
pub(super) async fn load_originals_in<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &mut Delivery<'_>,
) -> sqlx::Result<()> {
    let keys = keys_to_load(delivery);
    if !keys.is_empty() {
        let stored = with_timeout(DB::fetch_duplicates(connection, &keys)).await?;
        compare(delivery, &stored);
    }
    Ok(())
}

fn keys_to_load<'a>(delivery: &Delivery<'a>) -> Vec<PrimaryKey<'a>> {
    if delivery.mode == Mode::Each {
        return Vec::new();
    }
    let messages = delivery.claims.iter().zip(&delivery.work.outcomes);
    messages
        .filter(|(claim, outcome)| outcome.is_duplicate() && (delivery.replays || claim.fingerprint.is_some()))
        .filter_map(|(claim, _)| PrimaryKey::of_claim(claim))
        .collect()
}

fn compare(delivery: &mut Delivery<'_>, stored: &[StoredClaim]) {
    let stored: HashMap<_, _> = stored.iter().map(|claim| (claim.primary_key(), claim)).collect();
    for (index, claim) in delivery.claims.iter().enumerate() {
        let Some(original) = PrimaryKey::of_claim(claim).and_then(|key| stored.get(&key)) else { continue };
        if original.fingerprint.as_ref().is_some_and(|fingerprint| claim.fingerprint_conflicts_with(fingerprint)) {
            delivery.originals.insert(index, Original::DifferentFingerprint);
        } else if delivery.replays
            && let Some(json) = &original.value
        {
            delivery.originals.insert(index, Original::Returned(json.clone()));
        }
    }
}

/// Returns the result of a message that the handler did not run for.
pub(crate) fn skipped_outcome<T>(
    delivery: &Delivery<'_>,
    index: usize,
    decode: Option<Decode<T>>,
) -> sqlx::Result<Outcome<T>> {
    if delivery.work.outcomes[index] == Outcome::Stale {
        return Ok(Outcome::Stale);
    }
    let claim = &delivery.claims[index];
    match (delivery.originals.get(&index), decode) {
        (Some(Original::DifferentFingerprint), _) => {
            Err(Error::FingerprintMismatch { consumer: claim.consumer }.into())
        }
        (Some(Original::Returned(json)), Some(decode)) => {
            Ok(decode(claim, json).map_or(Outcome::Duplicate, Outcome::Replayed))
        }
        _ => Ok(Outcome::Duplicate),
    }
}
