//! The meaning of every listed error number, and of the numbers beside them.

use std::collections::BTreeSet;

use sqlx::mysql::MySqlConnectOptions;
use sqlx::{ConnectOptions as _, MySql};

use crate::store::errors::ErrorClass::{
    self, Busy, Conflict, MissingTable, ReadOnly, RowRejected, UniqueViolation, Unknown,
};
use crate::store::errors::ErrorCodes as _;
use crate::store::errors::tests::{Advice, LASTING, REJECTED, TRANSIENT, advice, serve_once};
use crate::store::schema::Schema as _;

const NUMBERS: &[(&[u16], Advice, ErrorClass)] = &[
    // Deadlocks and lock timeouts.
    (&[1020, 1213], TRANSIENT, Conflict),
    (&[3058, 3101], TRANSIENT, Unknown),
    (&[1205, 3572], TRANSIENT, Busy),
    // A table that was altered after the transaction's snapshot.
    (&[1412], TRANSIENT, Unknown),
    // Cancelled statements.
    (&[1317, 1969, 3024], TRANSIENT, Unknown),
    // Servers that are read-only, not ready or full.
    (&[1290, 1792, 1836], TRANSIENT, ReadOnly),
    (&[1047, 1053, 3032], TRANSIENT, Unknown),
    (&[1040, 1203, 1226], TRANSIENT, Unknown),
    // Lost connections.
    (&[1152, 1158, 1159, 1160, 1161, 1927, 3169, 4031], TRANSIENT, Unknown),
    // Rejected values, rows and statements.
    (&[1366, 1406, 3140, 3819, 3988], REJECTED, Unknown),
    (&[1062], LASTING, UniqueViolation),
    (&[1644], LASTING, RowRejected),
    (&[1054, 1146, 1176], LASTING, MissingTable),
    // Errors that a valid message can get: NOT NULL, overflow, enum labels, comparisons, stored JSON, foreign keys and partitions.
    (&[1048, 1364, 1264, 1690, 1265, 1267, 1292, 3141, 1451, 1452, 1526], LASTING, Unknown),
    // Missing rights, existing objects, bad syntax, a full table, a failed commit and a missing savepoint.
    (&[1044, 1045, 1142, 1050, 1060, 1061, 1064, 1114, 1180, 1305], LASTING, Unknown),
];

async fn error(number: u16, state: &str) -> sqlx::Error {
    let payload = [&[0xFF][..], &number.to_le_bytes(), b"#", state.as_bytes(), b"text"].concat();
    let header = u32::try_from(payload.len()).unwrap().to_le_bytes();
    let port = serve_once([&header[..], &payload].concat());
    let error = MySqlConnectOptions::new().host("127.0.0.1").port(port).connect().await.unwrap_err();
    assert_eq!(super::number(&error), Some(number), "{error}");
    error
}

#[tokio::test]
async fn listed_numbers_have_their_meaning_and_their_neighbours_have_none() {
    let listed = NUMBERS.iter().flat_map(|(numbers, ..)| *numbers);
    let with_neighbours: BTreeSet<_> = listed.flat_map(|number| number - 1..=number + 1).collect();
    for number in with_neighbours {
        let row = NUMBERS.iter().find(|(numbers, ..)| numbers.contains(&number));
        let expected = row.map_or((LASTING, Unknown), |&(_, advice, class)| (advice, class));
        let error = error(number, "HY000").await;
        assert_eq!((advice(&error), MySql::classify(&error)), expected, "{number}");
        assert_eq!(MySql::is_sentinel_missing(&error), number == 1305, "{number}");

        let retries_migration = MySql::is_contention(error.as_database_error().unwrap());
        assert_eq!(retries_migration, [1060, 1061, 1205, 1213].contains(&number), "{number}");
    }
}

#[tokio::test]
async fn the_sqlstate_matters_only_for_mariadbs_failed_check() {
    for (number, state, expected) in [
        (4025, "23000", REJECTED),
        (4025, "HY000", LASTING),
        (4024, "23000", LASTING),
        (4026, "23000", LASTING),
        (1644, "40001", LASTING),
    ] {
        assert_eq!(advice(&error(number, state).await), expected, "{number} ({state})");
    }
}

#[test]
fn an_error_without_a_reply_is_unknown() {
    assert_eq!(MySql::classify(&sqlx::Error::WorkerCrashed), Unknown);
    assert!(!MySql::is_sentinel_missing(&sqlx::Error::WorkerCrashed));
}
