//! Keeps one message's nested transactions from undoing the work of another.
//!
//! sqlx names a savepoint after its depth, and leaves it in place after rolling back to it. If a nested `commit()` is
//! cancelled, sqlx releases the savepoint and then rolls back to that name. In a shared transaction, the name may find
//! the savepoint that an earlier message left, and everything written since is undone without an error.
//!
//! So a group commits only if no message has left a savepoint, or if it was checked after each message.
//!
//! The spare levels take the first two names, so the handlers' nested transactions are `_sqlx_savepoint_3`.
//! [`sqlx_internals`](crate::store::sqlx_internals) lists the tests that pin this behaviour of sqlx.

/// In an aborted transaction, one `begin()` may get the error of an abandoned statement, and the next one that of the
/// first. By then sqlx's rollbacks have made the transaction usable again.
pub(super) const SPARE_LEVELS: usize = 2;

/// Replaces the savepoints of the spare levels, and fails unless sqlx has given them the names that this file relies on.
///
/// The three savepoints below the new ones give every rollback of sqlx one to find, and the cursor shows when one did.
pub(super) const BEGIN_GROUP: &str = "
    RELEASE _sqlx_savepoint_2;
    RELEASE _sqlx_savepoint_1;
    SAVEPOINT _sqlx_savepoint_1;
    SAVEPOINT _sqlx_savepoint_2;
    SAVEPOINT _sqlx_savepoint_3;
    SAVEPOINT _sqlx_savepoint_1;
    SAVEPOINT _sqlx_savepoint_2;
    DECLARE idempotent_group NO SCROLL CURSOR FOR SELECT";

/// Counts the savepoints that handlers have left open.
///
/// The transaction, and each open savepoint in it, holds one `transactionid` lock from the first write inside it. Six of
/// those are not the handlers': one for the transaction, and one for each of the five `SAVEPOINT`s in [`BEGIN_GROUP`].
/// Before a handler has written, there are fewer.
pub(super) const COUNT_SAVEPOINTS: &str = "
    SELECT greatest(count(*) - 6, 0) FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'transactionid'";

/// Fails if a message has rolled back beyond its own start, because that closes the cursor.
pub(super) const CHECK_MESSAGE: &str = "
    CLOSE idempotent_group;
    DECLARE idempotent_group NO SCROLL CURSOR FOR SELECT";

/// Fails if a message has rolled back to the start of the group, or has left a savepoint.
///
/// If none was left, the releases find the savepoints of [`BEGIN_GROUP`] and end every subtransaction.
/// `pg_export_snapshot` is called only because it fails in a subtransaction. The last two statements give sqlx the
/// savepoints that it will release.
pub(super) const CHECK_GROUP: &str = "
    CLOSE idempotent_group;
    RELEASE _sqlx_savepoint_3;
    RELEASE _sqlx_savepoint_1;
    SELECT pg_export_snapshot();
    SAVEPOINT _sqlx_savepoint_1;
    SAVEPOINT _sqlx_savepoint_2";
