//! Works out, from why a pass stopped and from what the rollback found, how its transaction ended.

use sqlx::error::ErrorKind;

use super::{GroupRun, Stop};
use crate::error::Error;
use crate::pipeline::batch::contention::Sharing;
use crate::pipeline::delivery::{Delivery, Loss};
use crate::store::batch::BatchStore;
use crate::store::errors::ErrorClass;

/// How the transaction of a failed group ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It left nothing behind.
    RolledBack,
    /// It left nothing behind, and other transactions were the cause.
    Conflict,
    /// A statement failed amid contention. On PostgreSQL, nothing more shows of a deadlock with another batch.
    PossibleDeadlock,
    /// It left nothing behind. The last handler returned `Ok` after its nested `begin()` was cancelled or failed.
    Undone,
    /// It was rolled back under the handler. The last `exposed` messages that ran may have written without it.
    /// If that is one message, it gets its own error, which is a dead letter only if it has outlived the transaction.
    EndedEarly { exposed: usize },
    /// A handler committed it, and with it the claims of the whole group.
    CommittedEarly,
    /// The database failed it outside the handlers, for a reason that no particular message explains.
    Refused,
    /// The pool has no connection, or the reply to a shared commit was lost.
    Outage,
}

/// What is known about a failed group.
struct Facts {
    /// The group is one message.
    is_alone: bool,
    stop: Option<Stop>,
    /// How many of the last messages that ran are not known to have written only inside the transaction.
    exposed: usize,
    own_error: Option<OwnError>,
    loss: Option<Loss>,
    /// The library has turned autocommit off, because a deadlock ends the transaction on this database.
    is_autocommit_off: bool,
    /// The consumer's batches have lately blocked each other.
    is_contended: bool,
}

/// What the library's own error says.
#[derive(Clone, Copy)]
enum OwnError {
    /// The claims were found committed.
    ClaimKept,
    /// The server answered the commit with an error that leaves its outcome open.
    CommitRejected,
    CommitUnanswered,
    NoConnection,
    /// Claiming failed, for a reason that no particular message explains.
    ClaimsRefused,
    Other,
}

fn decide(facts: &Facts) -> Ending {
    match facts.own_error {
        Some(OwnError::ClaimKept) => return Ending::CommittedEarly,
        // The server may object to the size of the transaction.
        Some(OwnError::CommitRejected) if !facts.is_alone => return Ending::Refused,
        Some(OwnError::CommitUnanswered) if !facts.is_alone => return Ending::Outage,
        Some(OwnError::NoConnection) => return Ending::Outage,
        Some(OwnError::ClaimsRefused) => return Ending::Refused,
        _ => {}
    }
    let has_ended_early = facts.loss == Some(Loss::Ended);
    let ignored_the_end = facts.is_alone && facts.own_error.is_some();
    let may_have_written = has_ended_early && (!facts.is_autocommit_off || ignored_the_end);
    let was_aborted_alone = facts.is_alone && facts.loss == Some(Loss::Aborted);
    match facts.stop {
        Some(Stop::EndedBySqlx) => Ending::EndedEarly { exposed: 1 },
        _ if may_have_written && facts.exposed > 0 => Ending::EndedEarly { exposed: facts.exposed },
        _ if may_have_written => Ending::RolledBack,
        Some(Stop::Undone) => Ending::Undone,
        // This is how the database resolves a deadlock, and autocommit is off. A cancelled handler may have committed
        // nested transactions since, but cannot be told from a correct one that was cancelled in a `begin()`.
        _ if has_ended_early => Ending::Conflict,
        Some(Stop::Cancelled | Stop::Restricted) => Ending::Conflict,
        Some(Stop::Blocked) if !facts.is_alone => Ending::Conflict,
        Some(Stop::Blocked) if was_aborted_alone => Ending::PossibleDeadlock,
        None if was_aborted_alone && facts.is_contended => Ending::PossibleDeadlock,
        None | Some(Stop::Failed | Stop::Blocked | Stop::Broken) => Ending::RolledBack,
    }
}

impl GroupRun {
    /// Works out how a failed group ended. `error` is `None` if the pass stopped and the rollback found nothing worse.
    pub(crate) fn ending<DB: BatchStore>(&self, delivery: &Delivery<'_>, error: Option<&sqlx::Error>) -> Ending {
        decide(&Facts {
            is_alone: self.sharing == Sharing::Alone,
            stop: self.stop,
            exposed: self.started.len() - self.contained,
            own_error: error.map(|error| classify_own_error::<DB>(error, self.started.is_empty())),
            loss: delivery.loss,
            is_autocommit_off: DB::DEADLOCK_ENDS_TRANSACTION,
            is_contended: self.contention.sharing() != Sharing::Concurrent,
        })
    }

    /// Returns the offset of the message that is most likely to have caused a failure.
    pub(crate) fn suspect(&self, delivery: &Delivery<'_>) -> Option<usize> {
        self.stop.and(self.started.last().copied()).or(delivery.rejected)
    }
}

/// `is_from_claiming` says that no handler has run yet.
fn classify_own_error<DB: BatchStore>(error: &sqlx::Error, is_from_claiming: bool) -> OwnError {
    // A constraint rejects a particular row, as a foreign key or a missing partition for one sender does.
    let is_constraint = error.as_database_error().is_some_and(|error| error.kind() != ErrorKind::Other);
    let blames_message = is_constraint || matches!(DB::classify(error), ErrorClass::Conflict | ErrorClass::RowRejected);
    match Error::find(error) {
        Some(Error::TransactionLost { claim_kept: true, .. }) => OwnError::ClaimKept,
        Some(Error::CommitUnknown { source: sqlx::Error::Database(_), .. }) => OwnError::CommitRejected,
        Some(Error::CommitUnknown { .. }) => OwnError::CommitUnanswered,
        Some(Error::NotMigrated { .. }) if is_from_claiming => OwnError::ClaimsRefused,
        None if matches!(error, sqlx::Error::PoolTimedOut | sqlx::Error::PoolClosed) => OwnError::NoConnection,
        None if is_from_claiming && !blames_message => OwnError::ClaimsRefused,
        _ => OwnError::Other,
    }
}

#[cfg(test)]
mod tests {
    //! How a failed group has ended, in each situation.

    use super::{Ending, Facts, Loss, OwnError, Stop, decide};

    /// Three messages have run in one transaction. Autocommit matters only once that has ended early.
    const SHARED: Facts = Facts {
        is_alone: false,
        stop: None,
        exposed: 3,
        own_error: None,
        loss: None,
        is_autocommit_off: false,
        is_contended: false,
    };
    const ALONE: Facts = Facts { is_alone: true, exposed: 1, ..SHARED };
    const UNSTARTED: Facts = Facts { exposed: 0, ..SHARED };

    #[track_caller]
    fn check(table: &[(&str, Facts, Ending)]) {
        for (situation, facts, ending) in table {
            assert_eq!(decide(facts), *ending, "{situation}");
        }
    }

    #[test]
    fn the_library_fails_outside_the_handlers() {
        let failing = |error, facts| Facts { own_error: Some(error), ..facts };
        check(&[
            ("the pool times out", failing(OwnError::NoConnection, UNSTARTED), Ending::Outage),
            ("the tables are missing", failing(OwnError::ClaimsRefused, UNSTARTED), Ending::Refused),
            ("a trigger rejects one claim", failing(OwnError::Other, UNSTARTED), Ending::RolledBack),
            ("a constraint rejects the commit", failing(OwnError::Other, SHARED), Ending::RolledBack),
            (
                "the server answers a shared commit with an unknown error",
                failing(OwnError::CommitRejected, SHARED),
                Ending::Refused,
            ),
            ("the same for a lone commit", failing(OwnError::CommitRejected, ALONE), Ending::RolledBack),
            ("the reply to a shared commit is lost", failing(OwnError::CommitUnanswered, SHARED), Ending::Outage),
            ("the reply to a lone commit is lost", failing(OwnError::CommitUnanswered, ALONE), Ending::RolledBack),
        ]);
    }

    #[test]
    fn the_pass_stops_in_a_transaction_that_is_still_open() {
        let stopped = |stop, facts| Facts { stop: Some(stop), ..facts };
        check(&[
            ("a body in a group returns Err", stopped(Stop::Failed, SHARED), Ending::RolledBack),
            ("a lone body returns Err", ALONE, Ending::RolledBack),
            ("the same, while batches contend", Facts { is_contended: true, ..ALONE }, Ending::RolledBack),
            ("the connection dies under a body", stopped(Stop::Broken, SHARED), Ending::RolledBack),
            ("a body in a group waits for a lock", stopped(Stop::Blocked, SHARED), Ending::Conflict),
            ("a lone body is slow, and returns Err", stopped(Stop::Blocked, ALONE), Ending::RolledBack),
            ("a body runs into the time limit", stopped(Stop::Cancelled, SHARED), Ending::Conflict),
            ("the group's turn does not come", stopped(Stop::Restricted, UNSTARTED), Ending::Conflict),
            ("PostgreSQL, a body's failed begin() costs a spare level", stopped(Stop::Undone, SHARED), Ending::Undone),
        ]);
    }

    #[test]
    fn postgres_aborts_the_transaction() {
        const ABORTED_ALONE: Facts = Facts { loss: Some(Loss::Aborted), ..ALONE };
        const ABORTED: Facts = Facts { loss: Some(Loss::Aborted), stop: Some(Stop::Failed), ..SHARED };
        check(&[
            ("a lone body's statement fails at once", ABORTED_ALONE, Ending::RolledBack),
            (
                "the same, while batches contend",
                Facts { is_contended: true, ..ABORTED_ALONE },
                Ending::PossibleDeadlock,
            ),
            (
                "the same, after a long wait",
                Facts { stop: Some(Stop::Blocked), ..ABORTED_ALONE },
                Ending::PossibleDeadlock,
            ),
            (
                "a statement in a group fails while batches contend",
                Facts { is_contended: true, ..ABORTED },
                Ending::RolledBack,
            ),
            (
                "the same, but the body ignores the error, so that only the end of the group finds it",
                Facts { is_contended: true, stop: None, own_error: Some(OwnError::Other), ..ABORTED },
                Ending::RolledBack,
            ),
        ]);
    }

    #[test]
    fn the_transaction_ends_under_a_body() {
        const ENDED: Facts = Facts { loss: Some(Loss::Ended), stop: Some(Stop::Failed), ..SHARED };
        const MARIADB: Facts = Facts { is_autocommit_off: true, ..ENDED };
        const MARIADB_ALONE: Facts = Facts { is_alone: true, exposed: 1, stop: None, ..MARIADB };
        check(&[
            ("a body runs COMMIT", Facts { own_error: Some(OwnError::ClaimKept), ..ENDED }, Ending::CommittedEarly),
            (
                "PostgreSQL, one of three bodies has run ROLLBACK, and the last returns Err",
                ENDED,
                Ending::EndedEarly { exposed: 3 },
            ),
            (
                "SQLite, which checks after each message, a body runs ROLLBACK and returns Err",
                Facts { exposed: 1, ..ENDED },
                Ending::EndedEarly { exposed: 1 },
            ),
            (
                "SQLite, the transaction ends after every message has passed its check",
                Facts { exposed: 0, stop: None, own_error: Some(OwnError::Other), ..ENDED },
                Ending::RolledBack,
            ),
            ("MariaDB, a group loses a deadlock", MARIADB, Ending::Conflict),
            (
                "MariaDB, a group ignores a deadlock among plain statements",
                Facts { stop: None, own_error: Some(OwnError::Other), ..MARIADB },
                Ending::Conflict,
            ),
            (
                "MariaDB, a body loses a deadlock, and then runs into the time limit",
                Facts { stop: Some(Stop::Cancelled), ..MARIADB },
                Ending::Conflict,
            ),
            (
                "MariaDB, a body in a group goes on after a failed begin()",
                Facts { stop: Some(Stop::EndedBySqlx), own_error: Some(OwnError::Other), ..MARIADB },
                Ending::EndedEarly { exposed: 1 },
            ),
            ("MariaDB, a lone body returns its deadlock", MARIADB_ALONE, Ending::Conflict),
            (
                "MariaDB, a lone body ignores its deadlock among plain statements",
                Facts { own_error: Some(OwnError::Other), ..MARIADB_ALONE },
                Ending::EndedEarly { exposed: 1 },
            ),
        ]);
    }
}
