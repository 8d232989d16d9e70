//! Decides what follows a group that did not commit.

use super::contention::Sharing;

/// How many conflicts in a row a batch tolerates before it stops sharing.
pub(super) const MAX_CONFLICTS: u32 = 3;

/// How often messages are repeated. InnoDB resolves a deadlock against the smaller transaction, so a message that runs
/// alone loses to every other worker's batch.
const MAX_REPEATS: u32 = 5;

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
    EndedEarly { exposed: usize },
    /// A handler committed it, and with it the claims of the whole group.
    CommittedEarly,
    /// The database failed it outside the handlers, for a reason that no particular message explains.
    Refused,
    /// The pool has no connection, or the reply to a shared commit was lost.
    Outage,
}

/// What to do with the messages of a failed group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Discard the error, and run them again under the restriction that it caused.
    Repeat,
    /// Discard the error, and run them in smaller groups.
    Split,
    /// Discard the error, and run the first message alone. If that works, the database refuses only to share.
    TryAlone,
    /// The error is the result of the last message that ran. It ran alone, or it may have written outside the transaction
    /// and cannot run again. Run the others again.
    Report,
    /// The same, but the result is withdrawn if the earlier messages then fail, since they may have caused it.
    ReportProvisionally,
    /// Give [`BatchInterrupted`](crate::Error::BatchInterrupted) to this many messages, the last that ran.
    FailExposed(usize),
    /// Tell every claimed message that a redelivery would be skipped.
    FailClaimed,
    /// End the batch with the error.
    Abort,
}

/// `repeats` says how often these messages have been repeated already.
pub(crate) fn next_step(sharing: Sharing, ending: Ending, repeats: u32) -> Step {
    match (ending, sharing) {
        (Ending::Outage, _) | (Ending::Refused, Sharing::Alone) => Step::Abort,
        (Ending::Refused, _) => Step::TryAlone,
        (Ending::CommittedEarly, _) => Step::FailClaimed,
        (Ending::EndedEarly { exposed: 1 }, _) => Step::Report,
        (Ending::EndedEarly { exposed }, _) => Step::FailExposed(exposed),
        (Ending::Undone, _) => Step::ReportProvisionally,
        (Ending::Conflict, _) if repeats < MAX_REPEATS => Step::Repeat,
        (Ending::PossibleDeadlock, _) if repeats == 0 => Step::Repeat,
        (_, Sharing::Alone) => Step::Report,
        _ => Step::Split,
    }
}
