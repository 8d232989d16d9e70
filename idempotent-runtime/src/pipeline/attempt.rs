//! Attempts to claim messages, and decides what follows an attempt that claimed none.

use std::collections::HashSet;
use std::time::Duration;

use sqlx::Pool;
use tokio::time::Instant;

use super::commit::Claimed;
use super::errors::map_claim_error;
use super::{expiry, sequence};
use crate::claim::Claim;
use crate::error::Error;
use crate::outcome::Outcome;
use crate::store::guard::{ConnectionGuard, read};
use crate::store::interface::{self, Failure, Store};
use crate::store::timeout::{RETRY_TIMEOUT, with_timeout};
use crate::store::token::random_token;

/// Why an attempt left nothing for the handler to do.
pub enum Miss {
    /// Every message is a duplicate or stale.
    NothingNew(Vec<Outcome<()>>),
    Failed(sqlx::Error),
}

impl From<sqlx::Error> for Miss {
    fn from(error: sqlx::Error) -> Self {
        Self::Failed(error)
    }
}

/// What follows a [`Miss`].
pub enum Next {
    Skip(Vec<Outcome<()>>),
    Retry,
}

/// Begins a transaction and claims the messages in it.
pub(crate) async fn try_claim<'c, DB: Store>(
    guard: &'c mut ConnectionGuard<DB>,
    claims: &'c [Claim],
) -> Result<Claimed<'c, DB>, Miss> {
    let (connection, is_clean) = guard.split();
    let token = random_token();
    // Sorted, so that of two batches with the same keys one waits for the other, and they do not deadlock.
    let mut keyed = claims.iter().enumerate().filter(|(_, claim)| !claim.key.is_empty()).collect::<Vec<_>>();
    keyed.sort_by_key(|(_, claim)| claim.identity());
    let rows = keyed.iter().map(|(_, claim)| *claim).collect::<Vec<_>>();
    let (mut transaction, claimed) = match claims {
        [_] => with_timeout(DB::begin_and_claim(connection, &rows, token)).await?,
        _ => interface::begin_and_claim(connection, &rows, token).await?,
    };

    let claimed = claimed.into_iter().collect::<HashSet<_>>();
    let mut outcomes = vec![Outcome::Processed(()); claims.len()];
    for ((index, _), _) in keyed.iter().zip(token..).filter(|(_, token)| !claimed.contains(token)) {
        outcomes[*index] = Outcome::Duplicate;
    }
    sequence::keep_order::<DB>(&mut transaction, claims, &mut outcomes, token).await?;
    expiry::refuse_expired::<DB>(&mut transaction, claims, &outcomes).await?;
    if !outcomes.iter().any(Outcome::is_processed) {
        return Err(Miss::NothingNew(outcomes));
    }
    Ok(Claimed { transaction, outcomes, claims, token, start: Instant::now(), is_clean })
}

/// Releases the connection after a miss, and decides whether to skip the messages, try again or fail.
pub(crate) async fn resolve<DB: Store>(
    pool: &Pool<DB>,
    mut guard: ConnectionGuard<DB>,
    claims: &[Claim],
    miss: Miss,
    start: Instant,
) -> sqlx::Result<Next> {
    let error = match miss {
        Miss::NothingNew(outcomes) => return skip(pool, guard, claims, outcomes).await,
        Miss::Failed(error) => error,
    };
    let failure = DB::classify(&error);
    if let (Failure::UniqueViolation, [claim]) = (failure, claims)
        && DB::fetch_claim(guard.connection(), claim).await?.is_some()
    {
        return skip(pool, guard, claims, vec![Outcome::Duplicate]).await;
    }
    // The handler has not run, so another attempt is safe.
    let is_transient = matches!(failure, Failure::Conflict | Failure::Busy | Failure::UniqueViolation);
    let should_retry = start.elapsed() < RETRY_TIMEOUT && (is_transient || guard.is_dead(&error).await);
    match failure {
        Failure::Unknown => drop(guard),
        _ => drop(tokio::spawn(guard.clean_up())),
    }
    if !should_retry {
        return Err(map_claim_error::<DB>(error, claims[0].consumer));
    }
    tokio::time::sleep(Duration::from_millis(10) + start.elapsed() / 8).await;
    Ok(Next::Retry)
}

async fn skip<DB: Store>(
    pool: &Pool<DB>,
    guard: ConnectionGuard<DB>,
    claims: &[Claim],
    outcomes: Vec<Outcome<()>>,
) -> sqlx::Result<Next> {
    guard.clean_up().await?;
    if let ([claim], [Outcome::Duplicate]) = (claims, &*outcomes)
        && claim.index.is_none()
        && claim.stored_fingerprint().is_some()
        && let Some((_, Some(stored), _)) =
            read(pool, async |connection| DB::fetch_claim(connection, claim).await).await?
        && claim.fingerprint_conflicts_with(&stored)
    {
        return Err(Error::FingerprintMismatch { consumer: claim.consumer }.into());
    }
    Ok(Next::Skip(outcomes))
}
