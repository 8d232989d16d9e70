//! Works out, from what a group's run recorded, how its transaction ended.

use sqlx::error::ErrorKind;

use super::{GroupRun, Obstacle};
use crate::error::Error;
use crate::pipeline::batch::contention::Sharing;
use crate::pipeline::batch::recovery::Ending;
use crate::pipeline::delivery::{Delivery, Loss};
use crate::store::batch::BatchStore;
use crate::store::errors::ErrorClass;

impl GroupRun {
    /// Works out how a failed group ended. `error` is `None` if the pass stopped and the rollback found nothing worse.
    pub(crate) fn ending<DB: BatchStore>(&self, delivery: &Delivery<'_>, error: Option<&sqlx::Error>) -> Ending {
        match error.and_then(|error| Error::find(error)) {
            Some(Error::TransactionLost { claim_kept: true, .. }) => return Ending::CommittedEarly,
            // A server that answers the commit with an error may object to its size.
            Some(Error::CommitUnknown { source, .. }) if self.sharing != Sharing::Alone => {
                return if source.as_database_error().is_some() { Ending::Refused } else { Ending::Outage };
            }
            _ if matches!(error, Some(sqlx::Error::PoolTimedOut | sqlx::Error::PoolClosed)) => return Ending::Outage,
            _ if self.started.is_empty() && error.is_some_and(blames_no_message::<DB>) => return Ending::Refused,
            _ => {}
        }
        let has_ended_early = delivery.loss == Some(Loss::Ended);
        let exposed = self.started.len() - self.contained;
        let ignored_the_end = self.sharing == Sharing::Alone && error.is_some();
        if self.was_ended_by_sqlx || (has_ended_early && (DB::AUTOCOMMITS_AFTER_END || ignored_the_end)) {
            return if exposed == 0 { Ending::RolledBack } else { Ending::EndedEarly { exposed } };
        }
        if self.was_undone {
            return Ending::Undone;
        }
        let is_contended = self.obstacle.is_some() || self.contention.sharing() != Sharing::Concurrent;
        match (self.obstacle, self.sharing) {
            // Where nothing autocommits, an early end is how the database resolves a deadlock.
            _ if has_ended_early => Ending::Conflict,
            (None | Some(Obstacle::Blocked), Sharing::Alone)
                if is_contended && delivery.loss == Some(Loss::Aborted) =>
            {
                Ending::PossibleDeadlock
            }
            (Some(Obstacle::Blocked), Sharing::Alone) | (None | Some(Obstacle::Broken), _) => Ending::RolledBack,
            (Some(_), _) => Ending::Conflict,
        }
    }

    /// Returns the offset of the message that is most likely to have caused a failure.
    pub(crate) fn suspect(&self, delivery: &Delivery<'_>) -> Option<usize> {
        self.suspect.or(delivery.rejected)
    }
}

/// Returns whether an error from claiming has nothing to do with which messages were claimed.
fn blames_no_message<DB: BatchStore>(error: &sqlx::Error) -> bool {
    if let Some(own) = Error::find(error) {
        return matches!(own, Error::NotMigrated { .. });
    }
    // A constraint rejects a particular row, as a foreign key or a missing partition for one sender does.
    let is_constraint = error.as_database_error().is_some_and(|error| error.kind() != ErrorKind::Other);
    !is_constraint && !matches!(DB::classify(error), ErrorClass::Conflict | ErrorClass::RowRejected)
}
