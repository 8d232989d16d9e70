//! What can go wrong beside the handler's own errors and the database's, and what to do with the message then.

use std::error::Error as StdError;

use sqlx::error::{DatabaseError, ErrorKind};

/// The errors of this library. They reach the caller inside [`sqlx::Error::Database`], which every handler's error type
/// takes already; [`Error::find`] finds them there.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A part of the key is absent, empty or blank, so nobody could recognise a redelivery.
    #[error("the message has no `{part}`, which is a part of its key for `{consumer}`: {}send it with one", at(*index))]
    MissingKey {
        /// Who would have processed the message.
        consumer: &'static str,
        /// The part, as the template names it.
        part: String,
        /// Which item of a batch it was, from 0.
        index: Option<usize>,
    },
    /// Another delivery of the message, or of its entity, has held the claim for five seconds.
    #[error("`{consumer}` is processing another delivery of this message, or of its entity: deliver it again later")]
    InProgress {
        /// Who processes it.
        consumer: &'static str,
    },
    /// The message is older than its retention and has no claim: it may have been processed, and the claim purged.
    #[error(
        "the message is older than the retention of `{consumer}`, so nobody can tell whether it was processed: {}look for its effect, and run it by hand if there is none",
        at(*index)
    )]
    Expired {
        /// Who would have processed the message.
        consumer: &'static str,
        /// Which item of a batch it was, from 0.
        index: Option<usize>,
    },
    /// The key was processed before, with another content.
    #[error("`{consumer}` has processed another message with this key: use a new key for a new request")]
    FingerprintMismatch {
        /// Who has processed it.
        consumer: &'static str,
    },
    /// The transaction that held the claim was over before the handler returned: the handler lost a deadlock, ignored
    /// the error of a statement on PostgreSQL, or ended the transaction itself.
    #[error("the handler of `{consumer}` returned after its transaction was over: {}", if *claim_kept {
        "a redelivery would be skipped, so look at what it did"
    } else {
        "nothing was kept, deliver the message again; the handler has to return the errors of its statements"
    })]
    TransactionLost {
        /// Whose handler it was.
        consumer: &'static str,
        /// Whether a redelivery would be skipped: the handler committed its claim early, by COMMIT or by DDL on MySQL, or
        /// a later message of its sequence was applied.
        claim_kept: bool,
    },
    /// The connection was lost while the commit was under way, or the handler has ended the transaction and left a connection
    /// that answers no question. The work is done, or nothing is: a redelivery finds out.
    #[error("the database did not say whether the work of `{consumer}` was committed: deliver the message again")]
    CommitUnknown {
        /// Whose work it was.
        consumer: &'static str,
        /// How the answer was lost.
        source: sqlx::Error,
    },
    /// Two handlers of this program have one consumer name, so each would skip what the other has processed.
    #[error(
        "several handlers are called `{consumer}`: if they do the same work, keep one and call it everywhere, otherwise give each a name of its own with `consumer = \"…\"` ({handlers})"
    )]
    ConsumerCollision {
        /// The name.
        consumer: &'static str,
        /// Where they are.
        handlers: String,
    },
    /// The tables are missing, or are not those of this version.
    #[error(
        "the table `processed_messages` is missing, or is not this library's: run `idempotent_runtime::migrate(&pool)` at the start ({source})"
    )]
    NotMigrated {
        /// The database's error.
        source: sqlx::Error,
    },
    /// The name of a consumer is not 1 to 128 visible ASCII characters.
    #[error("`{consumer}` cannot name a consumer: write 1 to 128 visible ASCII characters")]
    InvalidConsumer {
        /// The name.
        consumer: &'static str,
    },
    /// The number of a message does not fit 64 bits.
    #[error("the number of the message does not fit `i64`, in which `{consumer}` keeps the order")]
    NumberTooLarge {
        /// Who would have processed the message.
        consumer: &'static str,
    },
    /// The `number` of a `sequence` is `None`, or JSON of the wrong type.
    #[error(
        "`{consumer}` cannot order the message: its sequence number is absent or invalid (expected an integer, or a time read with `JsonExt`)"
    )]
    InvalidNumber {
        /// The consumer that rejected the message.
        consumer: &'static str,
    },
    /// `occurred_at` is a JSON value that is not a timestamp.
    #[error(
        "`{consumer}` cannot read the message's `occurred_at`: expected RFC 3339 text or Unix seconds (for milliseconds, use `JsonExt::timestamp_millis`)"
    )]
    InvalidTimestamp {
        /// The consumer that rejected the message.
        consumer: &'static str,
    },
    /// What the handler returned is too large to be stored for `replay`. Its work was rolled back.
    #[error("the value to replay has {bytes} bytes, and 1 MiB is stored at most: return less, or an id of it")]
    ValueTooLarge {
        /// Its size as JSON.
        bytes: usize,
    },
}

/// Names the item of a batch in a message.
fn at(index: Option<usize>) -> String {
    index.map_or_else(String::new, |index| format!("it is item {index} of its batch, counted from 0; "))
}

impl Error {
    /// Finds an error of this library in an error or its sources.
    ///
    /// ```
    /// use idempotent_runtime::{Claim, Error};
    ///
    /// let error = anyhow::Error::from(Claim::new("billing", "").unwrap_err()).context("granting credit");
    /// assert!(matches!(Error::find(error.as_ref()), Some(Error::MissingKey { .. })));
    /// ```
    #[must_use]
    pub fn find<'e>(error: &'e (dyn StdError + 'static)) -> Option<&'e Self> {
        causes(error).find_map(|cause| {
            let own = cause.downcast_ref();
            own.or_else(|| database_error(cause)?.try_downcast_ref())
        })
    }
}

/// The error and its sources, the outermost first.
pub(crate) fn causes<'e>(error: &'e (dyn StdError + 'static)) -> impl Iterator<Item = &'e (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |error: &&'e (dyn StdError + 'static)| (*error).source())
}

/// The database's error, in `sqlx::Error` or in the box that is the source of one.
pub(crate) fn database_error<'e>(error: &'e (dyn StdError + 'static)) -> Option<&'e dyn DatabaseError> {
    let boxed = error.downcast_ref::<Box<dyn DatabaseError>>().map(|error| &**error);
    boxed.or_else(|| error.downcast_ref::<sqlx::Error>()?.as_database_error())
}

impl DatabaseError for Error {
    fn message(&self) -> &'static str {
        "idempotent-runtime: the delivery did not succeed"
    }

    fn kind(&self) -> ErrorKind {
        ErrorKind::Other
    }

    fn as_error(&self) -> &(dyn StdError + Send + Sync + 'static) {
        self
    }

    fn as_error_mut(&mut self) -> &mut (dyn StdError + Send + Sync + 'static) {
        self
    }

    fn into_error(self: Box<Self>) -> Box<dyn StdError + Send + Sync + 'static> {
        self
    }
}
