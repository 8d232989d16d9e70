//! Reads and updates single rows in the connection's current database.
//!
//! A prepared statement stays with the database in which it was prepared, but a pool may switch to another with `USE`.
//!
//! If the handler cancelled a ping, sqlx reads each reply one request late, and the reply to an earlier request looks
//! like "no row". A marker tells the two apart.

use sqlx::mysql::{MySql, MySqlArguments, MySqlConnection, MySqlRow};
use sqlx::query::Query;
use sqlx::{AssertSqlSafe, Executor as _, FromRow, Row as _};

use super::sql::{STORE_VALUE, literal};
use crate::store::request::{expect_reply, fetch_last_value, to_text};
use crate::store::rows::NewValue;

/// Differs from the value of `REPLY_MARKER`, or a late reply could pass for that of the commit or rollback that follows.
const MARKER: &str = "idempotent_in_step";

/// Runs a query that selects at most one row.
///
/// It is sent as text. An uncached statement would follow `USE` too, but a call that is cancelled while it is being
/// prepared stalls the connection.
pub(super) async fn fetch_row<T>(connection: &mut MySqlConnection, query: &str) -> sqlx::Result<Option<T>>
where
    T: for<'r> FromRow<'r, MySqlRow>,
{
    let mut rows = connection.fetch_all(AssertSqlSafe(format!("{query}; SELECT {}", literal(MARKER)))).await?;
    let reply = rows.pop().map(|row| row.try_get_unchecked(0)).transpose()?;
    expect_reply(&to_text(reply.flatten()), MARKER)?;
    rows.first().map(T::from_row).transpose()
}

/// Stores each value in its claim. The values are bound, because sqlx logs the text of a statement.
pub(super) async fn store_values(connection: &mut MySqlConnection, values: &[NewValue<'_>]) -> sqlx::Result<()> {
    let mut unmatched = Vec::new();
    for value in values {
        if update(value).execute(&mut *connection).await?.rows_affected() == 0 {
            unmatched.push(value);
        }
    }
    // While the replies are late, preparing a statement would stall. The request that ends the delivery reports them.
    if unmatched.is_empty() || !are_replies_in_step(connection).await? {
        return Ok(());
    }
    // The cached statement may have run in another database, where the token matches no claim.
    for value in unmatched {
        update(value).persistent(false).execute(&mut *connection).await?;
    }
    Ok(())
}

fn update(NewValue { primary_key: key, token, json }: &NewValue<'_>) -> Query<'static, MySql, MySqlArguments> {
    sqlx::query(STORE_VALUE).bind(json).bind(key.consumer).bind(key.sender).bind(key.name).bind(token)
}

async fn are_replies_in_step(connection: &mut MySqlConnection) -> sqlx::Result<bool> {
    Ok(fetch_last_value::<MySql>(connection, &format!("SELECT {}", literal(MARKER))).await? == MARKER)
}
