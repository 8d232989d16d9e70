//! Ends the transaction of a delivery.

use sqlx::Transaction;
use tokio::time::Instant;

use crate::claim::{Claim, Position};
use crate::error::Error;
use crate::outcome::Outcome;
use crate::store::interface::{Failure, Store};
use crate::store::timeout::with_timeout;
use crate::telemetry;

/// An open transaction that has claimed at least one message.
pub struct Claimed<'c, DB: Store> {
    pub(crate) transaction: Transaction<'c, DB>,
    pub(crate) outcomes: Vec<Outcome<()>>,
    pub(super) claims: &'c [Claim],
    pub(super) token: i64,
    pub(super) start: Instant,
    pub(super) is_clean: &'c mut bool,
}

impl<DB: Store> Claimed<'_, DB> {
    /// Uses the sentinel, and commits or rolls back. Of what was to be rolled back, only a claim that may be kept is an error, in
    /// the place of the handler's own: a redelivery would be skipped.
    pub(crate) async fn end(mut self, commit: bool) -> sqlx::Result<Vec<Outcome<()>>> {
        let consumer = self.claims[0].consumer;
        telemetry::handled(consumer, self.start.elapsed());
        let end = DB::end(&mut self.transaction, if commit { DB::COMMIT } else { DB::ROLL_BACK });
        let Err(problem) = with_timeout(end).await else {
            *self.is_clean = true;
            return Ok(self.outcomes);
        };
        let error = match DB::classify(&problem) {
            failure if failure == DB::SENTINEL_MISSING => match self.claim_was_committed(commit).await {
                Ok(false) if !commit => return Ok(self.outcomes),
                Ok(claim_kept) => Error::TransactionLost { consumer, claim_kept }.into(),
                Err(source) => Error::CommitUnknown { consumer, source }.into(),
            },
            _ if !commit => return Ok(self.outcomes),
            Failure::Unknown | Failure::Busy => Error::CommitUnknown { consumer, source: problem }.into(),
            _ => problem,
        };
        Err(error)
    }

    /// Whether a redelivery would be skipped although the transaction is over: the handler has committed the claims.
    async fn claim_was_committed(&mut self, commit: bool) -> sqlx::Result<bool> {
        let connection = &mut *self.transaction;
        DB::end(connection, DB::RESET_TRANSACTION).await?;
        // All were claimed in one transaction, so one of them tells for all, and best one with a key.
        let new = self.claims.iter().zip(&self.outcomes).filter(|(_, outcome)| outcome.is_processed());
        let Some((claim, _)) = new.max_by_key(|(claim, _)| !claim.key.is_empty()) else { return Ok(false) };
        // Another delivery may have claimed it meanwhile.
        let is_own = |found| (self.token..).take(self.claims.len()).any(|token| token == found);
        Ok(match &claim.position {
            Some(Position { entity, number, .. }) if claim.key.is_empty() => {
                let last = DB::position(connection, [claim.consumer, &claim.sender, entity]).await?;
                // A later message leaves no trace of this one. Who returned an error has most likely committed nothing.
                last.is_some_and(|(last, found)| is_own(found) || commit && last > *number)
            }
            _ => DB::fetch_claim(connection, claim).await?.is_some_and(|(found, ..)| is_own(found)),
        })
    }
}
