//! The meaning of every listed SQLSTATE, and of others in the same classes.

use sqlx::postgres::{PgConnectOptions, PgSslMode};
use sqlx::{ConnectOptions as _, Postgres};

use crate::store::errors::ErrorClass::{
    self, Busy, Conflict, MissingTable, NoTransaction, ReadOnly, Refused, RowRejected, TransactionAborted, Unknown,
};
use crate::store::errors::ErrorCodes as _;
use crate::store::errors::tests::{Advice, LASTING, REJECTED, TRANSIENT, advice, serve_once};
use crate::store::schema::Schema as _;

const CODES: &[(&[&str], Advice, ErrorClass)] = &[
    (&["40001", "40P01"], TRANSIENT, Conflict),
    (&["55P03", "57014"], TRANSIENT, Busy),
    (&["25006"], TRANSIENT, ReadOnly),
    (&["25P03", "25P04", "40003", "53300"], TRANSIENT, Refused),
    (&["57P01", "57P02", "57P03", "57P05"], TRANSIENT, Unknown),
    (&["08000", "08001", "08003", "08004", "08006", "08007"], TRANSIENT, Unknown),
    (&["22001", "22007", "22008", "22009", "22021", "22P02", "22P05"], REJECTED, Refused),
    (&["42P01", "42703", "42P10"], LASTING, MissingTable),
    (&["25P01"], LASTING, NoTransaction),
    (&["25P02", "3B001"], LASTING, TransactionAborted),
    (&["P0001"], LASTING, RowRejected),
    (&["08P01", "57000", "57P04"], LASTING, Unknown),
    // These mean more only with a constraint or a routine.
    (&["23514", "54000", "42501"], LASTING, Refused),
    // Neighbours of the codes above.
    (&["22000", "22002", "22003", "22004", "22012", "22023", "22P01", "22P03", "22P04", "22P06"], LASTING, Refused),
    (&["23000", "23001", "23502", "23503", "23505", "23P01"], LASTING, Refused),
    (&["25000", "25001", "25005", "25007", "25008", "34000", "3B000", "40000", "40002"], LASTING, Refused),
    (&["42601", "42701", "42702", "42704", "42883", "42P02", "42P07", "42P11"], LASTING, Refused),
    (&["53000", "53100", "53200", "53400", "54001", "55000", "55006", "55P02", "55P04"], LASTING, Refused),
    (&["09000", "0A000", "28000", "28P01", "3D000", "3F000", "58030", "P0000", "P0002", "XX000"], LASTING, Refused),
];

// The tags of an `ErrorResponse`'s fields.
const CONSTRAINT: char = 'n';
const ROUTINE: char = 'R';

async fn error(severity: &str, code: &str, field: Option<(char, &str)>) -> sqlx::Error {
    let field = field.map(|(tag, value)| format!("{tag}{value}\0")).unwrap_or_default();
    let fields = format!("V{severity}\0C{code}\0Mtext\0{field}\0");
    let length = u32::try_from(fields.len() + 4).unwrap().to_be_bytes();
    let port = serve_once([b"E", &length[..], fields.as_bytes()].concat());
    let options = PgConnectOptions::new_without_pgpass().host("127.0.0.1").port(port).ssl_mode(PgSslMode::Disable);
    let error = options.connect().await.unwrap_err();
    assert_eq!(error.as_database_error().unwrap().code().unwrap(), code);
    error
}

#[tokio::test]
async fn each_code_has_its_meaning() {
    for &(codes, expected, class) in CODES {
        for code in codes {
            let error = error("ERROR", code, None).await;
            assert_eq!((advice(&error), Postgres::classify(&error)), (expected, class), "{code}");
            assert_eq!(Postgres::is_sentinel_missing(&error), ["25P01", "34000", "3B001"].contains(code), "{code}");

            let retries_migration = Postgres::is_contention(error.as_database_error().unwrap());
            assert_eq!(retries_migration, ["40P01", "55P03"].contains(code), "{code}");
        }
    }
}

#[tokio::test]
async fn a_constraint_or_a_routine_changes_the_meaning_of_some_codes() {
    for (code, field, expected, class) in [
        ("23514", (CONSTRAINT, "positive"), REJECTED, Refused),
        ("54000", (CONSTRAINT, "by_name"), REJECTED, Refused),
        ("23503", (CONSTRAINT, "parent"), LASTING, Refused),
        ("23505", (CONSTRAINT, "by_name"), LASTING, Refused),
        ("23P01", (CONSTRAINT, "no_overlap"), LASTING, Refused),
        ("22P02", (ROUTINE, "enum_in"), LASTING, Refused),
        ("22P02", (ROUTINE, "enum_recv"), LASTING, Refused),
        ("22P02", (ROUTINE, "string_to_uuid"), REJECTED, Refused),
        ("42501", (ROUTINE, "ExecWithCheckOptions"), LASTING, RowRejected),
        ("42501", (ROUTINE, "aclcheck_error"), LASTING, Refused),
    ] {
        let error = error("ERROR", code, Some(field)).await;
        assert_eq!((advice(&error), Postgres::classify(&error)), (expected, class), "{code} with {field:?}");
    }
}

#[tokio::test]
async fn an_error_that_ends_the_session_does_not_say_whether_the_statement_took_effect() {
    for (severity, code, expected) in [
        ("FATAL", "08P01", TRANSIENT),
        ("FATAL", "25P03", TRANSIENT),
        ("FATAL", "40001", TRANSIENT),
        ("FATAL", "28P01", LASTING),
        ("PANIC", "53100", LASTING),
    ] {
        let error = error(severity, code, None).await;
        assert_eq!((advice(&error), Postgres::classify(&error)), (expected, Unknown), "{severity} {code}");
    }
    assert_eq!(Postgres::classify(&sqlx::Error::WorkerCrashed), Unknown);
    assert!(!Postgres::is_sentinel_missing(&sqlx::Error::WorkerCrashed));
}
