//! Wraps an error as applications do, and checks how it is classified.

use std::error::Error as StdError;
use std::io;

use idempotent_runtime::{Disposition, Error, Outcome, http_status, is_transient};
use servers::log;
use sqlx::{AssertSqlSafe, Executor as _};

use crate::Db;
use crate::suite::harness::deliver_to;

#[derive(Debug, thiserror::Error)]
enum AppError {
    #[error("the delivery failed")]
    Source(#[from] sqlx::Error),
    #[error(transparent)]
    Transparent(sqlx::Error),
    #[error(transparent)]
    Boxed(Box<dyn StdError + Send + Sync>),
}

/// The ways in which applications wrap errors.
pub(crate) const WRAPPERS: [fn(sqlx::Error) -> Box<dyn StdError>; 8] = [
    |error| error.into(),
    |error| AppError::from(error).into(),
    |error| AppError::Transparent(error).into(),
    |error| AppError::Boxed(AppError::Transparent(error).into()).into(),
    |error| Box::new(Box::new(error)),
    |error| anyhow::Error::from(error).into(),
    |error| anyhow::Error::from(AppError::Transparent(error)).context("granting credit").into(),
    |error| io::Error::other(error).into(),
];

/// Asserts what both functions say about an error in every wrapper, and that none hides the library's error.
pub(crate) async fn assert_classified(transient: bool, status: u16, mut fail: impl AsyncFnMut() -> sqlx::Error) {
    for (index, wrap) in WRAPPERS.iter().enumerate() {
        let error = fail().await;
        let text = format!("{error:?} in wrapper {index}");
        let is_the_librarys = Error::find(&error).is_some();
        let error = wrap(error);
        assert_eq!((is_transient(&*error), http_status(&*error)), (transient, status), "{text}");
        assert_eq!(Error::find(&*error).is_some(), is_the_librarys, "{text}");
    }
}

/// Returns whether the error is the `Io` error in which the library reports an outage.
#[allow(dead_code, reason = "SQLite has no connection to lose")]
pub(crate) fn is_aborted_connection(error: &sqlx::Error) -> bool {
    matches!(error, sqlx::Error::Io(error) if error.kind() == io::ErrorKind::ConnectionAborted)
}

/// Asserts that a delivery ends in `CommitUnknown`, and that each report of the error shows its cause. Returns the cause.
#[allow(dead_code, reason = "SQLite cannot lose the reply to a commit")]
pub(crate) async fn reported_cause(delivery: impl Future<Output = sqlx::Result<Outcome<()>>>) -> String {
    log::start();
    let error = delivery.await.unwrap_err();
    assert_eq!((is_transient(&error), Disposition::of(&error), http_status(&error)), (true, Disposition::Retry, 503));
    let Some(Error::CommitUnknown { source, .. }) = Error::find(&error) else { panic!("{error}") };
    let cause = source.to_string();

    assert!(error.to_string().ends_with(&cause), "{error}");
    let chain = format!("{:#}", anyhow::Error::from(error).context("granting credit"));
    assert!(chain.ends_with(&cause), "{chain}");
    assert!(log::has_line(&["delivery failed", &cause]), "{}", log::text());
    cause
}

/// Returns the error of a handler that runs one statement.
pub(crate) async fn failure_of(pool: &sqlx::Pool<Db>, statement: &str) -> sqlx::Error {
    deliver_to(pool, "m", async |tx| tx.execute(AssertSqlSafe(statement)).await.map(drop)).await.expect_err(statement)
}
