//! Why messages share less, on any database. Each database's own reasons are in its `store` folder.

use crate::store::batch::Reason;

pub(super) const CONTENTION: Reason = Reason {
    cause: "shared transactions keep waiting for locks or conflicting, or their bodies take longer than 100 ms",
    remedy: "give each worker its own rows, and enqueue a job in the transaction for slow work",
};

pub(super) const SLOW_BODY: Reason = Reason {
    cause: "a body was cancelled after 2 seconds in a shared transaction, where it may have waited for the batch's own locks",
    remedy: "enqueue a job in the transaction to call other services, or deliver these messages singly",
};

pub(super) const SUBTRANSACTIONS: Reason = Reason {
    cause: "the body's `join` calls and rolled-back nested transactions would add up to too many subtransactions",
    remedy: "use fewer of them for each message, or accept the smaller transactions",
};

pub(crate) const REFUSED: Reason = Reason {
    cause: "the database refuses a shared transaction, although it accepts single messages",
    remedy: "see `error`; if the server refuses SERIALIZABLE, set `isolation = \"read committed\"`",
};
