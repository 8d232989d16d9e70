//! Ends the transaction of a delivery, and finds out what happened if it has already ended.

use std::collections::HashMap;

use sqlx::{AssertSqlSafe, Connection as _, SqlSafeStr as _, Transaction};

use super::delivery::{Delivery, Sentinel, Verdict};
use crate::error::Error;
use crate::store::interface::{Failure, Store, Values};
use crate::store::rows::NewValue;
use crate::store::timeout::with_timeout;

/// An open transaction that has claimed at least one message.
pub(crate) struct Claimed<'c, DB: Store> {
    pub(crate) transaction: Transaction<'c, DB>,
    /// The flag of the connection's guard.
    pub(super) is_clean: &'c mut bool,
}

impl<DB: Store> Claimed<'_, DB> {
    /// Commits or rolls back after the handler has returned.
    ///
    /// After [`Verdict::Commit`], `Ok` means that the transaction that inserted the claims has committed. After
    /// [`Verdict::RollBack`], an error means that the handler may have committed the claims itself. That error replaces
    /// the handler's, because a redelivery would be skipped.
    pub(crate) async fn finish(mut self, delivery: &mut Delivery<'_>, verdict: Verdict) -> sqlx::Result<()> {
        delivery.record_handler_time();
        delivery.sentinel = Some(Sentinel::Unverified);
        match verdict {
            Verdict::Commit => self.commit(delivery).await,
            Verdict::RollBack => self.roll_back(delivery).await,
        }
    }

    async fn commit(&mut self, delivery: &mut Delivery<'_>) -> sqlx::Result<()> {
        let consumer = delivery.consumer();
        let sql = match store_values::<DB>(&mut self.transaction, delivery).await {
            Ok(Values::Stored) => DB::COMMIT.into_sql_str(),
            Ok(Values::Pending { sql }) => {
                AssertSqlSafe(format!("{}; {sql}; {}", DB::CHECK_SENTINEL, DB::COMMIT)).into_sql_str()
            }
            // The connection is dead, so a rollback would only time out as well.
            Err(error @ sqlx::Error::Io(_)) => return Err(error),
            Err(error) => {
                self.roll_back(delivery).await?;
                return Err(map_aborted::<DB>(error, consumer));
            }
        };

        let Err(error) = with_timeout(DB::execute_checked(&mut self.transaction, sql)).await else {
            self.mark_ended(delivery);
            return Ok(());
        };
        if is_transaction_lost::<DB>(&error) {
            let claim_kept = self.inspect_lost(delivery, &error, Verdict::Commit).await?;
            return Err(Error::TransactionLost { consumer, claim_kept }.into());
        }
        match DB::classify(&error) {
            Failure::Unknown | Failure::Busy => Err(Error::CommitUnknown { consumer, source: error }.into()),
            _ => Err(error),
        }
    }

    async fn roll_back(&mut self, delivery: &mut Delivery<'_>) -> sqlx::Result<()> {
        let Err(error) = with_timeout(DB::execute_checked(&mut self.transaction, DB::ROLLBACK.into_sql_str())).await
        else {
            self.mark_ended(delivery);
            return Ok(());
        };
        if is_transaction_lost::<DB>(&error) && self.inspect_lost(delivery, &error, Verdict::RollBack).await? {
            return Err(Error::TransactionLost { consumer: delivery.consumer(), claim_kept: true }.into());
        }
        // The guard rolls back or closes the connection.
        Ok(())
    }

    fn mark_ended(&mut self, delivery: &mut Delivery<'_>) {
        delivery.sentinel = Some(Sentinel::Intact);
        *self.is_clean = true;
    }

    /// Resets the connection of a lost transaction, and returns whether its claims were committed.
    async fn inspect_lost(
        &mut self,
        delivery: &mut Delivery<'_>,
        error: &sqlx::Error,
        verdict: Verdict,
    ) -> sqlx::Result<bool> {
        if DB::classify(error) == DB::SENTINEL_MISSING {
            delivery.sentinel = Some(Sentinel::Missing);
        }
        let inspect = async {
            DB::execute_checked(&mut self.transaction, DB::RESET_TRANSACTION.into_sql_str()).await?;
            claim_was_committed::<DB>(&mut self.transaction, delivery, verdict).await
        };
        let result = with_timeout(inspect).await;
        result.map_err(|source| Error::CommitUnknown { consumer: delivery.consumer(), source }.into())
    }
}

fn is_transaction_lost<DB: Store>(error: &sqlx::Error) -> bool {
    [DB::SENTINEL_MISSING, Failure::TransactionAborted].contains(&DB::classify(error))
}

/// Translates the error that follows a failed statement whose error the handler ignored.
pub(super) fn map_aborted<DB: Store>(error: sqlx::Error, consumer: &'static str) -> sqlx::Error {
    match DB::classify(&error) {
        Failure::TransactionAborted => Error::TransactionLost { consumer, claim_kept: false }.into(),
        _ => error,
    }
}

/// Returns whether the transaction has ended, as far as that can be told without a network round trip.
///
/// On a server, this sees only a rollback by sqlx, and misses `COMMIT` or `ROLLBACK` in the handler's SQL.
pub(crate) async fn has_ended<DB: Store>(connection: &mut DB::Connection) -> bool {
    if DB::IS_EMBEDDED {
        with_timeout(DB::execute(connection, DB::CHECK_SENTINEL.into_sql_str())).await.is_err()
    } else {
        !connection.is_in_transaction()
    }
}

/// Stores the values for replay.
pub(super) async fn store_values<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &Delivery<'_>,
) -> sqlx::Result<Values> {
    let mut values = Vec::new();
    for (index, json) in &delivery.work.values {
        if let Some(row) = delivery.claim_row(*index) {
            values.push(NewValue { primary_key: row.primary_key, token: row.token, json });
        }
    }
    if values.is_empty() {
        return Ok(Values::Stored);
    }
    with_timeout(DB::store_values(connection, &values, delivery.scope.as_ref())).await
}

/// Returns whether a transaction that ended early committed its claims, so that a redelivery would be skipped.
///
/// One row answers for all, because they share the transaction. Its token tells it from a row that another delivery has
/// written since.
pub(super) async fn claim_was_committed<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &Delivery<'_>,
    verdict: Verdict,
) -> sqlx::Result<bool> {
    let claim = delivery.new_messages().find_map(|index| delivery.claim_row(index));
    if let Some(claim) = claim {
        let stored = DB::fetch_claim(connection, claim.primary_key).await?;
        return Ok(stored.is_some_and(|stored| stored.token == claim.token));
    }

    let positions = delivery.new_messages().filter_map(|index| delivery.position_row(index));
    let last_of_each_entity: HashMap<_, _> = positions.map(|position| (position.primary_key, position)).collect();
    for (key, position) in last_of_each_entity {
        let Some(stored) = DB::fetch_position(connection, key).await? else { return Ok(false) };
        let is_overtaken = stored.number_comparable_to(&position) > position.number;
        if !is_overtaken {
            return Ok(stored.token == position.token);
        }
    }
    // Later messages have overwritten every token. Assume that a handler that failed committed nothing.
    Ok(verdict == Verdict::Commit)
}
