//! Rejects a claim that cannot be used, before anything is sent to the database.
//!
//! A mistake of the program is an `InvalidArgument`, which is retried, so that it does not drain a queue into dead letters.

use super::sequence;
use crate::catalog;
use crate::claim::Claim;

/// Rejects a claim that cannot be delivered.
pub(crate) fn validate(claim: &Claim) -> sqlx::Result<()> {
    require_retention(claim)?;
    require_ties(claim)?;
    validate_values(claim)
}

/// Rejects a claim whose values are invalid, or contradict each other.
pub(crate) fn validate_values(claim: &Claim) -> sqlx::Result<()> {
    if let Some(error) = claim.validation_error().or_else(|| catalog::collision(claim.consumer)) {
        return Err(error.into());
    }
    sequence::validate(claim)
}

fn require_retention(claim: &Claim) -> sqlx::Result<()> {
    if claim.checks_age && !claim.key.is_empty() && claim.retention.is_none() {
        return Err(sqlx::Error::InvalidArgument(format!(
            "a claim of `{}` has a key and `occurred_at`, so it needs a `retention`, the age at which a message \
             without a claim is rejected. If the handler is deployed, give it 7 days if it already had `occurred_at`, \
             and otherwise 36,500 days. Before you choose another value, read `idempotent_runtime::guide::changing`",
            claim.consumer
        )));
    }
    Ok(())
}

fn require_ties(claim: &Claim) -> sqlx::Result<()> {
    let has_timestamp = claim.position.as_ref().is_some_and(|position| position.is_timestamp);
    // With `consecutive_from`, the timestamp itself is the mistake.
    if has_timestamp && claim.ties.is_none() && claim.consecutive_from.is_none() {
        return Err(sqlx::Error::InvalidArgument(format!(
            "a claim of `{}` has a timestamp as its number, so it needs `ties`, because two events can have the same \
             time. With `Ties::Skip`, the second is `Stale` and never runs. With `Ties::Run`, which requires a key, \
             both run in the order of their arrival. If the handler is deployed, `Skip` keeps its behaviour, and `Run` \
             needs \"Let ties run\" in `idempotent_runtime::guide::changing`",
            claim.consumer
        )));
    }
    Ok(())
}

/// Rejects a fingerprint in a call whose messages succeed or fail together.
pub(super) fn reject_fingerprint(claim: &Claim) -> sqlx::Result<()> {
    if claim.fingerprint.is_some() {
        return Err(sqlx::Error::InvalidArgument(format!(
            "a claim of `{}` has a `fingerprint`, which `deliver_each` and `join_each` cannot compare, because they \
             cannot reject a single message: use `deliver_batch` or `join`, or remove the fingerprint",
            claim.consumer
        )));
    }
    Ok(())
}
