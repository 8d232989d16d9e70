//! Decides what follows a group that did not commit.

use super::contention::Sharing;

/// How many conflicts in a row a batch tolerates before it stops sharing. A message alone gets as many more.
pub(super) const MAX_CONFLICTS: u32 = 3;

/// How the transaction of a failed group ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It left nothing behind.
    RolledBack,
    /// It left nothing behind, and other transactions were the cause.
    Conflict,
    /// It was rolled back under the handler. The last `exposed` messages that ran may have written without it.
    EndedEarly { exposed: usize },
    /// A handler committed it, and with it the claims of the whole group.
    CommittedEarly,
    /// The database is unusable, or did not confirm a shared commit.
    Outage,
}

/// What to do with the messages of a failed group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Discard the error, and run them again under the restriction that it caused.
    Repeat,
    /// Discard the error, and run them in smaller groups.
    Split,
    /// The error is the result of the last message that ran. Run the others again.
    Report,
    /// Give [`BatchInterrupted`](crate::Error::BatchInterrupted) to this many messages, the last that ran.
    FailExposed(usize),
    /// Tell every claimed message that a redelivery would be skipped.
    FailClaimed,
    /// End the batch with the error.
    Abort,
}

/// `conflicts` counts the groups in a row that have ended in a conflict, including this one.
pub(crate) fn next_step(sharing: Sharing, ending: Ending, conflicts: u32) -> Step {
    match (ending, sharing) {
        (Ending::Outage, _) => Step::Abort,
        (Ending::CommittedEarly, _) => Step::FailClaimed,
        (Ending::EndedEarly { exposed }, _) if exposed > 1 => Step::FailExposed(exposed),
        // InnoDB resolves a deadlock against the smaller transaction, so a message alone loses to any other batch.
        (Ending::Conflict, _) if conflicts < 2 * MAX_CONFLICTS => Step::Repeat,
        (Ending::EndedEarly { .. }, _) | (_, Sharing::Alone) => Step::Report,
        (Ending::RolledBack | Ending::Conflict, _) => Step::Split,
    }
}
