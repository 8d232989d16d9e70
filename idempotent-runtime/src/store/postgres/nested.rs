//! Keeps one message's nested transactions from undoing the work of another.
//!
//! sqlx names a savepoint after its depth, and leaves it in place after rolling back to it. If a nested `commit()` is
//! cancelled, sqlx releases the savepoint and then rolls back to that name. In a shared transaction, the name may find
//! the savepoint that an earlier message left, and everything written since is undone without an error.
//!
//! So a group commits only if no message has left a savepoint, or if it was checked after each message.
//!
//! The spare levels take the first two names, so the handlers' nested transactions are `_sqlx_savepoint_3`.

/// In an aborted transaction, one `begin()` may get the error of an abandoned statement, and the next one that of the
/// first. By then sqlx's rollbacks have made the transaction usable again.
pub(super) const SPARE_LEVELS: usize = 2;

/// Precedes the spare levels. It gives every rollback of sqlx a savepoint to find, and a cursor that shows when one did.
pub(super) const BEGIN_GROUP: &str = "
    SAVEPOINT _sqlx_savepoint_1;
    SAVEPOINT _sqlx_savepoint_2;
    SAVEPOINT _sqlx_savepoint_3;
    DECLARE idempotent_group NO SCROLL CURSOR FOR SELECT";

/// Fails if a message has rolled back beyond its own start, because that closes the cursor.
pub(super) const CHECK_MESSAGE: &str = "
    CLOSE idempotent_group;
    DECLARE idempotent_group NO SCROLL CURSOR FOR SELECT";

/// Fails if a message has rolled back to the start of the group, or has left a savepoint.
///
/// If none was left, the releases find the savepoints of [`BEGIN_GROUP`] and end every subtransaction.
/// `pg_export_snapshot` is called only because it fails in a subtransaction.
pub(super) const CHECK_GROUP: &str = "
    CLOSE idempotent_group;
    RELEASE _sqlx_savepoint_3;
    RELEASE _sqlx_savepoint_1;
    SELECT pg_export_snapshot()";

/// Gives the spare levels new savepoints, so that rolling them back undoes nothing.
pub(super) const EMPTY_SPARE_LEVELS: &str = "
    SAVEPOINT _sqlx_savepoint_1;
    SAVEPOINT _sqlx_savepoint_2";
