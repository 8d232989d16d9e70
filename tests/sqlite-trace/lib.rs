//! Records the statements that SQLite runs, and makes it fail with any code. sqlx's own log lacks the statements that begin and
//! end a transaction.

mod raise;

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::sync::{Mutex, PoisonError};
use std::{mem, ptr};

use sqlx::SqliteConnection;

pub use self::raise::raise;

const SQLITE_TRACE_STMT: c_uint = 1;

static STATEMENTS: Mutex<Vec<String>> = Mutex::new(Vec::new());

type Callback = unsafe extern "C" fn(c_uint, *mut c_void, *mut c_void, *const c_char) -> c_int;

unsafe extern "C" {
    fn sqlite3_trace_v2(database: *mut c_void, events: c_uint, callback: Callback, context: *mut c_void) -> c_int;
}

unsafe extern "C" fn record(
    _event: c_uint,
    _context: *mut c_void,
    _statement: *mut c_void,
    sql: *const c_char,
) -> c_int {
    // SAFETY: for this event, SQLite passes the statement's text, which lives until the callback returns.
    let sql = unsafe { CStr::from_ptr(sql) };
    STATEMENTS.lock().unwrap_or_else(PoisonError::into_inner).push(sql.to_string_lossy().into_owned());
    0
}

/// Starts recording this connection's statements, in the one list of this process.
///
/// # Errors
///
/// Fails if the connection's worker thread has died.
pub async fn start(connection: &mut SqliteConnection) -> sqlx::Result<()> {
    let mut handle = connection.lock_handle().await?;
    // SAFETY: the handle is open and locked, and the callback uses no context.
    unsafe { sqlite3_trace_v2(handle.as_raw_handle().as_ptr().cast(), SQLITE_TRACE_STMT, record, ptr::null_mut()) };
    Ok(())
}

/// Returns the statements since the last call.
#[must_use]
pub fn take() -> Vec<String> {
    mem::take(&mut STATEMENTS.lock().unwrap_or_else(PoisonError::into_inner))
}
