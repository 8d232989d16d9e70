//! Works out how the transaction of a failed group ended.
//!
//! Three observations, each of which may be absent, lead to one conclusion:
//!
//! | type | says | comes from |
//! |---|---|---|
//! | [`StopReason`] | why the pass called no further handler | `GroupRun::examine`, after each handler |
//! | [`SentinelFailure`] | that the transaction was aborted or over | `commit.rs`, if the commit or rollback fails |
//! | [`LibraryFailure`] | what the error means, if a step outside the pass returned one | that error |
//! | [`GroupEnding`] | the conclusion, which `Progress::group_failed` acts on | [`decide`] |
//!
//! That decides *which* messages run again. The public [`LossCause`](crate::LossCause) is part of the error for one that does
//! not, and `outlived.rs` decides separately whether that error is a dead letter.
//!
//! For example, the third of five handlers runs `ROLLBACK` and returns `Ok`. sqlx does not notice plain SQL, so:
//!
//! - If the transaction is checked after each message, as on SQLite, that check stops the pass. The ending is `EndedEarly`
//!   with one message exposed. That message gets `Outlived`, and the other four then run without it.
//! - PostgreSQL usually checks only after the last message, so the fourth and fifth run too, and autocommit. Nothing shows
//!   where the `ROLLBACK` was, so all five are exposed, and get `BatchInterrupted`.
//! - On MySQL and MariaDB, autocommit is off, so nothing commits. It looks like a lost deadlock, and the ending is `Conflict`.
//!   After at most `MAX_CONFLICTS` shared passes, each message runs alone. The third then gets a `TransactionLost`, which its
//!   caller should redeliver.

use sqlx::error::ErrorKind;

use super::{GroupRun, StopReason};
use crate::error::Error;
use crate::pipeline::batch::contention::Sharing;
use crate::pipeline::delivery::{Delivery, SentinelFailure};
use crate::store::batch::BatchStore;
use crate::store::errors::ErrorClass;

/// How the transaction of a failed group ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupEnding {
    /// It left nothing behind.
    RolledBack,
    /// It left nothing behind, and counts as contention, although a slow handler or a `ROLLBACK` can look the same.
    Conflict,
    /// A statement failed amid contention. On PostgreSQL, nothing more shows of a deadlock with another batch.
    PossibleDeadlock,
    /// It left nothing behind. The last handler returned `Ok` after a failed or cancelled `begin()` had cost a spare level.
    SpareLevelLost,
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
struct FailedGroup {
    /// The group is one message.
    is_alone: bool,
    stop: Option<StopReason>,
    /// How many of the last messages that ran are not known to have written only inside the transaction.
    exposed: usize,
    library_failure: Option<LibraryFailure>,
    sentinel_failure: Option<SentinelFailure>,
    /// The library has turned autocommit off, because a deadlock ends the transaction on this database.
    is_autocommit_off: bool,
    /// The consumer's batches have lately blocked each other.
    is_contended: bool,
}

/// What the error says that the library returned in place of the pass's result.
#[derive(Clone, Copy)]
enum LibraryFailure {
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

fn decide(group: &FailedGroup) -> GroupEnding {
    match group.library_failure {
        Some(LibraryFailure::ClaimKept) => return GroupEnding::CommittedEarly,
        // The server may object to the size of the transaction.
        Some(LibraryFailure::CommitRejected) if !group.is_alone => return GroupEnding::Refused,
        Some(LibraryFailure::CommitUnanswered) if !group.is_alone => return GroupEnding::Outage,
        Some(LibraryFailure::NoConnection) => return GroupEnding::Outage,
        Some(LibraryFailure::ClaimsRefused) => return GroupEnding::Refused,
        _ => {}
    }
    let has_ended_early = group.sentinel_failure == Some(SentinelFailure::Ended);
    // A lone handler's `Err` would have been kept, so an error of the library means that the handler went on.
    let ignored_the_end = group.is_alone && group.library_failure.is_some();
    let may_have_written = has_ended_early && (!group.is_autocommit_off || ignored_the_end);
    let was_aborted_alone = group.is_alone && group.sentinel_failure == Some(SentinelFailure::Aborted);
    match group.stop {
        Some(StopReason::EndedBySqlx) => GroupEnding::EndedEarly { exposed: 1 },
        _ if may_have_written && group.exposed > 0 => GroupEnding::EndedEarly { exposed: group.exposed },
        _ if may_have_written => GroupEnding::RolledBack,
        Some(StopReason::SpareLevelLost) => GroupEnding::SpareLevelLost,
        // This is how the database resolves a deadlock, and autocommit is off. A cancelled handler may have committed
        // nested transactions since, but cannot be told from a correct one that was cancelled in a `begin()`.
        _ if has_ended_early => GroupEnding::Conflict,
        Some(StopReason::Cancelled | StopReason::Restricted) => GroupEnding::Conflict,
        Some(StopReason::Blocked) if !group.is_alone => GroupEnding::Conflict,
        Some(StopReason::Blocked) if was_aborted_alone => GroupEnding::PossibleDeadlock,
        None if was_aborted_alone && group.is_contended => GroupEnding::PossibleDeadlock,
        None | Some(StopReason::Failed | StopReason::Blocked | StopReason::Broken) => GroupEnding::RolledBack,
    }
}

impl GroupRun {
    /// Works out how a failed group ended. `error` is `None` if the pass stopped and the rollback found nothing worse.
    pub(crate) fn ending<DB: BatchStore>(&self, delivery: &Delivery<'_>, error: Option<&sqlx::Error>) -> GroupEnding {
        decide(&FailedGroup {
            is_alone: self.sharing == Sharing::Alone,
            stop: self.stop,
            exposed: self.started.len() - self.contained,
            library_failure: error.map(|error| classify_library_error::<DB>(error, self.started.is_empty())),
            sentinel_failure: delivery.sentinel_failure,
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
fn classify_library_error<DB: BatchStore>(error: &sqlx::Error, is_from_claiming: bool) -> LibraryFailure {
    // A constraint rejects a particular row, as a foreign key or a missing partition for one sender does.
    let is_constraint = error.as_database_error().is_some_and(|error| error.kind() != ErrorKind::Other);
    let blames_message = is_constraint || matches!(DB::classify(error), ErrorClass::Conflict | ErrorClass::RowRejected);
    match Error::find(error) {
        Some(Error::TransactionLost { claim_kept: true, .. }) => LibraryFailure::ClaimKept,
        Some(Error::CommitUnknown { source: sqlx::Error::Database(_), .. }) => LibraryFailure::CommitRejected,
        Some(Error::CommitUnknown { .. }) => LibraryFailure::CommitUnanswered,
        Some(Error::NotMigrated { .. }) if is_from_claiming => LibraryFailure::ClaimsRefused,
        None if matches!(error, sqlx::Error::PoolTimedOut | sqlx::Error::PoolClosed) => LibraryFailure::NoConnection,
        None if is_from_claiming && !blames_message => LibraryFailure::ClaimsRefused,
        _ => LibraryFailure::Other,
    }
}

#[cfg(test)]
mod tests {
    //! How a failed group has ended, in each situation.

    use super::GroupEnding::{
        CommittedEarly, Conflict, EndedEarly, Outage, PossibleDeadlock, Refused, RolledBack, SpareLevelLost,
    };
    use super::{FailedGroup, GroupEnding, LibraryFailure, SentinelFailure, StopReason, decide};

    /// Three messages have run in one transaction. Autocommit matters only once that has ended early.
    const SHARED: FailedGroup = FailedGroup {
        is_alone: false,
        stop: None,
        exposed: 3,
        library_failure: None,
        sentinel_failure: None,
        is_autocommit_off: false,
        is_contended: false,
    };
    const ALONE: FailedGroup = FailedGroup { is_alone: true, exposed: 1, ..SHARED };
    const UNSTARTED: FailedGroup = FailedGroup { exposed: 0, ..SHARED };

    #[track_caller]
    fn check(table: &[(&str, FailedGroup, GroupEnding)]) {
        for (situation, group, ending) in table {
            assert_eq!(decide(group), *ending, "{situation}");
        }
    }

    #[test]
    fn the_library_fails_outside_the_handlers() {
        let failing = |error, group| FailedGroup { library_failure: Some(error), ..group };
        check(&[
            ("the pool times out", failing(LibraryFailure::NoConnection, UNSTARTED), Outage),
            ("the tables are missing", failing(LibraryFailure::ClaimsRefused, UNSTARTED), Refused),
            ("a trigger rejects one claim", failing(LibraryFailure::Other, UNSTARTED), RolledBack),
            ("a constraint rejects the commit", failing(LibraryFailure::Other, SHARED), RolledBack),
            (
                "the server answers a shared commit with an unknown error",
                failing(LibraryFailure::CommitRejected, SHARED),
                Refused,
            ),
            ("the same for a lone commit", failing(LibraryFailure::CommitRejected, ALONE), RolledBack),
            ("the reply to a shared commit is lost", failing(LibraryFailure::CommitUnanswered, SHARED), Outage),
            ("the reply to a lone commit is lost", failing(LibraryFailure::CommitUnanswered, ALONE), RolledBack),
        ]);
    }

    #[test]
    fn the_pass_stops_in_a_transaction_that_is_still_open() {
        let stopped = |stop, group| FailedGroup { stop: Some(stop), ..group };
        check(&[
            ("a body in a group returns Err", stopped(StopReason::Failed, SHARED), RolledBack),
            ("a lone body returns Err", ALONE, RolledBack),
            ("the same, while batches contend", FailedGroup { is_contended: true, ..ALONE }, RolledBack),
            ("the connection dies under a body", stopped(StopReason::Broken, SHARED), RolledBack),
            ("a body in a group waits for a lock", stopped(StopReason::Blocked, SHARED), Conflict),
            ("a lone body is slow, and returns Err", stopped(StopReason::Blocked, ALONE), RolledBack),
            ("a body runs into the time limit", stopped(StopReason::Cancelled, SHARED), Conflict),
            ("the group's turn does not come", stopped(StopReason::Restricted, UNSTARTED), Conflict),
            (
                "PostgreSQL, a body's failed begin() costs a spare level",
                stopped(StopReason::SpareLevelLost, SHARED),
                SpareLevelLost,
            ),
        ]);
    }

    #[test]
    fn postgres_aborts_the_transaction() {
        const ABORTED_ALONE: FailedGroup = FailedGroup { sentinel_failure: Some(SentinelFailure::Aborted), ..ALONE };
        const ABORTED: FailedGroup =
            FailedGroup { sentinel_failure: Some(SentinelFailure::Aborted), stop: Some(StopReason::Failed), ..SHARED };
        check(&[
            ("a lone body's statement fails at once", ABORTED_ALONE, RolledBack),
            ("the same, while batches contend", FailedGroup { is_contended: true, ..ABORTED_ALONE }, PossibleDeadlock),
            (
                "the same, after a long wait",
                FailedGroup { stop: Some(StopReason::Blocked), ..ABORTED_ALONE },
                PossibleDeadlock,
            ),
            (
                "a statement in a group fails while batches contend",
                FailedGroup { is_contended: true, ..ABORTED },
                RolledBack,
            ),
            (
                "the same, but the body ignores the error, so that only the end of the group finds it",
                FailedGroup { is_contended: true, stop: None, library_failure: Some(LibraryFailure::Other), ..ABORTED },
                RolledBack,
            ),
        ]);
    }

    #[test]
    fn the_transaction_ends_under_a_body() {
        const ENDED: FailedGroup =
            FailedGroup { sentinel_failure: Some(SentinelFailure::Ended), stop: Some(StopReason::Failed), ..SHARED };
        const MARIADB: FailedGroup = FailedGroup { is_autocommit_off: true, ..ENDED };
        const MARIADB_ALONE: FailedGroup = FailedGroup { is_alone: true, exposed: 1, stop: None, ..MARIADB };
        check(&[
            (
                "a body runs COMMIT",
                FailedGroup { library_failure: Some(LibraryFailure::ClaimKept), ..ENDED },
                CommittedEarly,
            ),
            (
                "PostgreSQL, one of three bodies has run ROLLBACK, and the last returns Err",
                ENDED,
                EndedEarly { exposed: 3 },
            ),
            (
                "SQLite, which checks after each message, a body runs ROLLBACK and returns Err",
                FailedGroup { exposed: 1, ..ENDED },
                EndedEarly { exposed: 1 },
            ),
            (
                "SQLite, the transaction ends after every message has passed its check",
                FailedGroup { exposed: 0, stop: None, library_failure: Some(LibraryFailure::Other), ..ENDED },
                RolledBack,
            ),
            ("MariaDB, a group loses a deadlock", MARIADB, Conflict),
            (
                "MariaDB, a group ignores a deadlock among plain statements",
                FailedGroup { stop: None, library_failure: Some(LibraryFailure::Other), ..MARIADB },
                Conflict,
            ),
            (
                "MariaDB, a body loses a deadlock, and then runs into the time limit",
                FailedGroup { stop: Some(StopReason::Cancelled), ..MARIADB },
                Conflict,
            ),
            (
                "MariaDB, a body in a group goes on after a failed begin()",
                FailedGroup {
                    stop: Some(StopReason::EndedBySqlx),
                    library_failure: Some(LibraryFailure::Other),
                    ..MARIADB
                },
                EndedEarly { exposed: 1 },
            ),
            ("MariaDB, a lone body returns its deadlock", MARIADB_ALONE, Conflict),
            (
                "MariaDB, a lone body ignores its deadlock among plain statements",
                FailedGroup { library_failure: Some(LibraryFailure::Other), ..MARIADB_ALONE },
                EndedEarly { exposed: 1 },
            ),
        ]);
    }
}
