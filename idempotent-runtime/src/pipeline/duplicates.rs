//! Compares duplicates with the messages that they repeat.

use std::collections::{HashMap, HashSet};

use super::delivery::{Decision, Delivery};
use crate::store::interface::Store;
use crate::store::rows::PrimaryKey;
use crate::store::timeout::with_timeout;

/// Whether [`compare_with_stored`] found the claims that it needed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Originals {
    NotNeeded,
    Found,
    /// At least one was not found, so the comparison is incomplete.
    Missing,
}

/// Reads the stored claims of the duplicates that have a fingerprint to compare or a value to replay.
pub(super) async fn compare_with_stored<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &mut Delivery<'_>,
) -> sqlx::Result<Originals> {
    let mut duplicates = Vec::new();
    for (index, claim) in delivery.claims.iter().enumerate() {
        let needs_original = delivery.replays || claim.fingerprint.is_some();
        if needs_original && delivery.work.decisions[index] != Decision::Run {
            duplicates.extend(PrimaryKey::of_claim(claim).map(|key| (index, key)));
        }
    }

    for chunk in duplicates.chunks(DB::MAX_ROWS) {
        let keys: Vec<_> = chunk.iter().map(|(_, key)| *key).collect();
        let stored = with_timeout(DB::fetch_duplicates(connection, &keys)).await?;
        // The rows are counted, because an altered column, such as a `char(n)`, can return a key in another spelling.
        // That claim has not gone, and its duplicate would be retried until a purge let it run again.
        let distinct_keys: HashSet<_> = keys.iter().collect();
        if stored.len() < distinct_keys.len() {
            return Ok(Originals::Missing);
        }
        let stored: HashMap<_, _> = stored.iter().map(|claim| (claim.primary_key(), claim)).collect();
        for &(index, key) in chunk {
            let Some(original) = stored.get(&key) else { continue };
            delivery.work.decisions[index] = if conflicts(delivery, index, original.fingerprint.as_deref()) {
                Decision::FingerprintMismatch
            } else {
                Decision::Duplicate { value: original.value.clone() }
            };
        }
    }
    Ok(if duplicates.is_empty() { Originals::NotNeeded } else { Originals::Found })
}

/// Decides about a message that has the same key as `original`, which runs earlier in this delivery.
pub(super) fn compare_with_earlier(delivery: &Delivery<'_>, index: usize, original: usize) -> Decision {
    if conflicts(delivery, index, delivery.claims[original].stored_fingerprint()) {
        return Decision::FingerprintMismatch;
    }
    Decision::Repeats(original)
}

fn conflicts(delivery: &Delivery<'_>, index: usize, original: Option<&[u8]>) -> bool {
    original.is_some_and(|original| delivery.claims[index].fingerprint_conflicts_with(original))
}
