//! Makes SQLite fail with any result code. Some take a damaged file or ten seconds to provoke.

use std::ffi::{c_char, c_int, c_void};
use std::ptr;

use sqlx::{Connection as _, SqliteConnection};

const SQLITE_UTF8: c_int = 1;

type Function = unsafe extern "C" fn(*mut c_void, c_int, *mut *mut c_void);

unsafe extern "C" {
    fn sqlite3_create_function(
        database: *mut c_void,
        name: *const c_char,
        arguments: c_int,
        encoding: c_int,
        data: *mut c_void,
        function: Function,
        step: Option<Function>,
        finish: Option<unsafe extern "C" fn(*mut c_void)>,
    ) -> c_int;
    fn sqlite3_value_int(value: *mut c_void) -> c_int;
    fn sqlite3_result_error_code(context: *mut c_void, code: c_int);
}

unsafe extern "C" fn fail(context: *mut c_void, _count: c_int, arguments: *mut *mut c_void) {
    // SAFETY: the function is registered with one argument, which lives until it returns, as does the context.
    unsafe { sqlite3_result_error_code(context, sqlite3_value_int(*arguments)) };
}

/// Runs a statement that fails.
///
/// # Errors
///
/// Returns the driver's error with this extended result code.
pub async fn raise(code: i32) -> sqlx::Result<()> {
    let mut connection = SqliteConnection::connect("sqlite::memory:").await?;
    let mut handle = connection.lock_handle().await?;
    let database = handle.as_raw_handle().as_ptr().cast();
    // SAFETY: the handle is open and locked, and the function uses no data.
    unsafe { sqlite3_create_function(database, c"fail".as_ptr(), 1, SQLITE_UTF8, ptr::null_mut(), fail, None, None) };
    drop(handle);
    sqlx::query("SELECT fail(?)").bind(code).execute(&mut connection).await.map(drop)
}
