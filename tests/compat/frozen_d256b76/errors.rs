//! `is_transient` and `http_status`.

use std::error::Error as StdError;

use idempotent_runtime::{Claim, Error, dead_letter, http_status, is_transient};

const IS_TRANSIENT: fn(&(dyn StdError + 'static)) -> bool = is_transient;
const HTTP_STATUS: fn(&(dyn StdError + 'static)) -> u16 = http_status;

#[test]
fn errors_keep_their_status_and_transience() {
    let gap = Error::SequenceGap { consumer: "billing", expected: 1, number: 2, index: None };
    assert_eq!(HTTP_STATUS(&sqlx::Error::from(gap)), 409);

    for (error, transient, status) in [
        (Claim::new("billing", "").unwrap_err(), false, 400),
        (dead_letter("no such account"), false, 400),
        (sqlx::Error::RowNotFound, false, 500),
        (sqlx::Error::PoolTimedOut, true, 503),
        (sqlx::Error::Io(std::io::ErrorKind::ConnectionReset.into()), true, 503),
    ] {
        assert_eq!((IS_TRANSIENT(&error), HTTP_STATUS(&error)), (transient, status), "{error}");
        let wrapped = anyhow::Error::from(error).context("granting credit");
        assert_eq!((is_transient(wrapped.as_ref()), http_status(wrapped.as_ref())), (transient, status), "{wrapped:#}");
    }
}
