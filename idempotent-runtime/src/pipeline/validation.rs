//! Rejects a claim that cannot be used, before anything is sent to the database.
//!
//! A mistake of the program is an `InvalidArgument`, which is retried, so that it does not drain a queue into dead letters.

use crate::catalog;
use crate::claim::{Claim, Position};
use crate::error::Error;
use crate::options::Ties;

/// Rejects a claim that cannot be delivered. `replays` says whether its duplicates get the stored value.
pub(crate) fn validate(claim: &Claim, replays: bool) -> sqlx::Result<()> {
    require_retention(claim)?;
    require_ties(claim)?;
    validate_values(claim)?;
    // This comes last, because a blank sender is empty too, and is the fault of one message.
    if replays { require_sender(claim) } else { Ok(()) }
}

/// Rejects a claim whose values are invalid, or contradict each other.
pub(crate) fn validate_values(claim: &Claim) -> sqlx::Result<()> {
    if let Some(error) = claim.validation_error().or_else(|| catalog::collision(claim.consumer)) {
        return Err(error.into());
    }
    validate_sequence(claim)
}

/// Rejects a claim whose sequence options contradict each other or its number.
fn validate_sequence(claim: &Claim) -> sqlx::Result<()> {
    let Claim { consumer, index, ties, .. } = *claim;
    if let Some(first) = claim.consecutive_from {
        let (&Some(Position { number, is_timestamp: false, .. }), None | Some(Ties::Skip)) = (&claim.position, ties)
        else {
            let problem = "`consecutive_from` requires a `sequence` with an integer number, not a timestamp, and \
                           cannot be combined with `ties = \"run\"`; if the handler is deployed, read \
                           `idempotent_runtime::guide::changing` first";
            return Err(sqlx::Error::InvalidArgument(problem.to_owned()));
        };
        if number < first {
            return Err(Error::BelowFirstNumber { consumer, first, number, index }.into());
        }
    }
    // Only a key can tell a tie from a redelivery.
    if ties == Some(Ties::Run) && claim.key.is_empty() {
        return Err(Error::MissingKey { consumer, part: "key".to_owned(), index }.into());
    }
    Ok(())
}

fn require_retention(claim: &Claim) -> sqlx::Result<()> {
    if claim.checks_age && !claim.key.is_empty() && claim.retention.is_none() {
        return Err(sqlx::Error::InvalidArgument(format!(
            "a claim of `{}` has a key and `occurred_at`, so it needs a `retention`, the age at which a message \
             without a claim is rejected. For a new handler, choose one that outlasts the last redelivery. If you are adding \
             `occurred_at` to a deployed handler, give it `Duration::MAX`, and read `idempotent_runtime::guide::changing` \
             before you choose another",
            claim.consumer
        )));
    }
    Ok(())
}

fn require_ties(claim: &Claim) -> sqlx::Result<()> {
    // With `consecutive_from`, each number runs once, and a timestamp is itself the mistake.
    let (Some(position), None, None) = (&claim.position, claim.ties, claim.consecutive_from) else { return Ok(()) };
    let cause = if position.is_timestamp {
        "a timestamp as its number"
    } else if !claim.key.is_empty() {
        "a key and a `sequence`"
    } else {
        return Ok(());
    };
    Err(sqlx::Error::InvalidArgument(format!(
        "a claim of `{}` has {cause}, so it needs `ties`, which decides whether a new message runs if its number equals \
         the last one. With `.ties(Ties::Skip)`, it is `Stale` and never runs. With `Ties::Run`, which requires a key, \
         such messages run in the order of their arrival. If the handler is deployed, `Skip` keeps its behaviour: \
         messages that can share a number were being skipped. Before you change it to `Run`, read the table of edits in \
         `idempotent_runtime::guide::changing`",
        claim.consumer
    )))
}

fn require_sender(claim: &Claim) -> sqlx::Result<()> {
    if !claim.key.is_empty() && claim.sender.is_empty() && !claim.allows_replay_without_sender {
        return Err(sqlx::Error::InvalidArgument(format!(
            "a claim of `{}` is replayed but has no sender, so a client that sends another's key would get that client's \
             response. In a new program, add `.sender(…)` with the client's authenticated account. If the handler is \
             deployed, add `.allow_replay_without_sender()` and not a sender, which would run its old requests again. If \
             its clients choose the keys, then separate them as `idempotent_runtime::guide::tenants` says",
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
