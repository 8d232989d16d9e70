//! What a transaction that several messages share needs from each database.

use std::time::Duration;

use super::interface::{Reply, Store};

/// A handler that takes this long in a shared transaction counts as blocked. It is a tenth of PostgreSQL's default
/// `deadlock_timeout`, so that in a deadlock the batch gives way and the other transaction gets no error.
pub(crate) const CONTENTION_THRESHOLD: Duration = Duration::from_millis(100);

/// When a shared transaction is checked, on a database where a check after each message would cost a round trip.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Checking {
    /// This check is cautious, and may reject a transaction that [`AfterEach`](Self::AfterEach) would accept.
    AfterAll,
    AfterEach,
}

/// The statements that separate the messages of a shared transaction.
pub(crate) struct Boundaries {
    /// Follows each message, and fails if the sentinel is missing. With `None`, nothing is sent between messages.
    pub(crate) after_each: Option<String>,
    /// Precedes the commit, and restores the settings.
    pub(crate) after_all: String,
}

/// Why a consumer's messages share less than they could. The log shows both texts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reason {
    pub(crate) cause: &'static str,
    pub(crate) remedy: &'static str,
}

/// How one database shares a transaction between messages.
pub(crate) trait BatchStore: Store {
    /// The most messages that share a transaction. More would gain little, and hold their locks longer.
    const MAX_GROUP: usize = 1000;
    /// Whether the database outlives its connections, and lets handlers block each other. If so, [`share`](Self::share)
    /// limits their lock waits, to no less than [`CONTENTION_THRESHOLD`].
    const HAS_SERVER: bool = true;
    /// How many nested transactions, or *levels*, to run the handlers in. If a handler leaves the transaction aborted, the
    /// next one's `begin()` fails, and sqlx rolls back one level too many. With none to spare, its writes would autocommit.
    const SPARE_LEVELS: usize = 0;
    /// Selects the number of savepoints that handlers have left open, if many subtransactions burden the server.
    const COUNT_SAVEPOINTS: Option<&'static str> = None;
    /// Releases the batch lock, if it outlives a transaction. Such a lock is held from before the transaction begins until
    /// it has ended, so that the transaction's snapshot includes what the previous holder committed.
    const UNLOCK: Option<&'static str> = None;

    /// Takes the batch lock, which lets one batch of a consumer run at a time, across processes. Returns `false` if it
    /// stays busy or the server refuses it.
    fn lock(_connection: &mut Self::Connection, _consumer: &str, _wait: Duration) -> impl Reply<bool> {
        async { Ok(true) }
    }

    /// Prepares the transaction for several messages, after its spare levels have begun, or says why they cannot share it.
    fn share(connection: &mut Self::Connection, checking: Checking) -> impl Reply<Result<Boundaries, Reason>>;
}
