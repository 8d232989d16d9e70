//! What `is_transient`, `Disposition::of` and `http_status` say about each kind of I/O error and of `sqlx::Error`.

use std::error::Error as StdError;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use idempotent_runtime::Disposition::{self, DeadLetter, Retry};
use idempotent_runtime::{Error, dead_letter, http_status, is_transient};

use crate::suite::harness::wrappers::assert_classified;

const CONNECTION_FAILURES: &[ErrorKind] = &[
    ErrorKind::BrokenPipe,
    ErrorKind::ConnectionAborted,
    ErrorKind::ConnectionRefused,
    ErrorKind::ConnectionReset,
    ErrorKind::HostUnreachable,
    ErrorKind::NetworkDown,
    ErrorKind::NetworkUnreachable,
    ErrorKind::NotConnected,
    ErrorKind::TimedOut,
    ErrorKind::UnexpectedEof,
];

const OTHER_KINDS: &[ErrorKind] = &[
    ErrorKind::AddrInUse,
    ErrorKind::AddrNotAvailable,
    ErrorKind::AlreadyExists,
    ErrorKind::Deadlock,
    ErrorKind::Interrupted,
    ErrorKind::InvalidData,
    ErrorKind::InvalidInput,
    ErrorKind::NotFound,
    ErrorKind::Other,
    ErrorKind::OutOfMemory,
    ErrorKind::PermissionDenied,
    ErrorKind::ReadOnlyFilesystem,
    ErrorKind::ResourceBusy,
    ErrorKind::StaleNetworkFileHandle,
    ErrorKind::StorageFull,
    ErrorKind::Unsupported,
    ErrorKind::WouldBlock,
    ErrorKind::WriteZero,
];

/// The results of `is_transient`, `Disposition::of` and `http_status`.
type Advice = (bool, Disposition, u16);

const TRANSIENT: Advice = (true, Retry, 503);
const REJECTED: Advice = (false, DeadLetter, 400);
const LASTING: Advice = (false, Retry, 500);

#[track_caller]
fn assert_advice(error: &(dyn StdError + 'static), expected: Advice) {
    assert_eq!((is_transient(error), Disposition::of(error), http_status(error)), expected, "{error:?}");
}

#[tokio::test]
async fn a_connection_failure_is_transient_wherever_it_comes_from() {
    for &kind in CONNECTION_FAILURES {
        assert_advice(&io::Error::from(kind), TRANSIENT);
        assert_advice(&io::Error::other(io::Error::from(kind)), TRANSIENT);
        assert_classified(true, 503, async || sqlx::Error::Io(kind.into())).await;
    }
}

#[test]
fn another_io_error_is_transient_only_if_it_comes_from_the_driver() {
    for &kind in OTHER_KINDS {
        assert_advice(&io::Error::from(kind), LASTING);
        assert_advice(&sqlx::Error::Io(kind.into()), if kind == ErrorKind::InvalidData { LASTING } else { TRANSIENT });
    }
}

#[test]
fn each_sqlx_error_has_its_advice_also_behind_a_pointer() {
    fn ended_early() -> sqlx::error::BoxDynError {
        io::Error::from(ErrorKind::UnexpectedEof).into()
    }

    let errors: [(fn() -> sqlx::Error, _); _] = [
        (|| sqlx::Error::PoolTimedOut, TRANSIENT),
        (|| sqlx::Error::WorkerCrashed, TRANSIENT),
        (|| sqlx::Error::Tls(ended_early()), TRANSIENT),
        (|| sqlx::Error::Decode(ended_early()), REJECTED),
        (|| sqlx::Error::Encode(ended_early()), REJECTED),
        (|| sqlx::Error::ColumnDecode { index: String::new(), source: ended_early() }, LASTING),
        (|| sqlx::Error::ColumnDecode { index: String::new(), source: dead_letter("text").into() }, LASTING),
        (|| sqlx::Error::AnyDriverError("text".into()), LASTING),
        (|| sqlx::Error::BeginFailed, LASTING),
        (|| sqlx::Error::ColumnIndexOutOfBounds { index: 1, len: 1 }, LASTING),
        (|| sqlx::Error::ColumnNotFound(String::new()), LASTING),
        (|| sqlx::Error::Configuration("text".into()), LASTING),
        (|| sqlx::Error::InvalidArgument(String::new()), LASTING),
        (|| sqlx::Error::InvalidSavePointStatement, LASTING),
        (|| sqlx::Error::Protocol("deadline has elapsed".to_owned()), LASTING),
        (|| sqlx::Error::TypeNotFound { type_name: String::new() }, LASTING),
    ];
    for (error, expected) in errors {
        assert_advice(&error(), expected);
        assert_advice(anyhow::Error::from(error()).context("granting credit").as_ref(), expected);
        let pointers: [&dyn StdError; _] = [&Box::new(error()), &Arc::new(error()), &io::Error::other(error())];
        assert_eq!(pointers.map(is_transient), [expected == TRANSIENT; 3], "{:?}", error());
    }
}

#[test]
fn json_that_cannot_be_read_is_the_messages_fault_and_json_that_cannot_be_written_is_not() {
    let error = || serde_json::from_str::<u8>("text").unwrap_err().into();
    assert_advice(&sqlx::Error::Decode(error()), REJECTED);
    assert_advice(&sqlx::Error::Encode(error()), LASTING);
}

#[test]
fn the_outermost_recognised_error_decides() {
    let consumer = "tests";
    assert_advice(&Error::CommitUnknown { consumer, source: dead_letter("text") }, TRANSIENT);
    assert_advice(&sqlx::Error::Decode(Error::InProgress { consumer }.into()), REJECTED);
}
