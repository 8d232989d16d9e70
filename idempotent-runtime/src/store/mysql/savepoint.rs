//! The savepoint of a joined delivery.

use sqlx::{AssertSqlSafe, Executor as _, MySql, MySqlConnection, Row as _};

use super::{server, sql};
use crate::store::errors::ErrorCodes as _;
use crate::store::interface::Savepoint;
use crate::store::on_drop::OnDrop;
use crate::store::request::to_text;
use crate::store::sqlx_internals::{begin_level, level_savepoint, nested_levels};

/// Runs the statements of `first`, each of which ends with a semicolon, and creates the savepoint in the same request.
pub(super) async fn create(
    connection: &mut MySqlConnection,
    name: &str,
    first: &str,
) -> sqlx::Result<Option<Savepoint>> {
    // Outside a transaction, SAVEPOINT succeeds and does nothing. Releasing it reveals that.
    let sql = format!(
        "{first}SAVEPOINT {name}; RELEASE SAVEPOINT {name}; SAVEPOINT {name}; SELECT version(), hex(database())"
    );
    let rows = match connection.fetch_all(AssertSqlSafe(sql)).await {
        Err(error) if MySql::is_sentinel_missing(&error) => return Ok(None),
        result => result?,
    };
    let row = rows.first().ok_or(sqlx::Error::RowNotFound)?;
    let database = to_text(row.try_get_unchecked(1)?);
    Ok(Some(Savepoint {
        find_hidden_work: Some(format!("SELECT 1 FROM DUAL WHERE hex(database()) <> {}", sql::literal(&database))),
        ..Savepoint::new(server(row.try_get_unchecked(0)?), name)
    }))
}

/// Creates the savepoint, and inside it a level of sqlx for [`OnDrop::Level`].
///
/// Releasing them must not create another savepoint, because MariaDB refuses that once the handler has read an Aria table.
pub(super) async fn create_with_level(
    connection: &mut MySqlConnection,
    name: &str,
    on_drop: &mut OnDrop,
) -> sqlx::Result<Option<Savepoint>> {
    let number = nested_levels::<MySql>(connection) + 1;
    let level = level_savepoint(number);
    // InnoDB keeps a copy of the pending full-text changes for each savepoint. If the level replaced an older savepoint of
    // its name beneath ours, MariaDB would discard that one's copy, and a rollback would then drop the application's rows
    // from the index.
    let remove_older = format!("SAVEPOINT {level}; RELEASE SAVEPOINT {level}; ");
    let Some(savepoint) = create(connection, name, &remove_older).await? else { return Ok(None) };
    // Unlike `Connection::begin`, this does not roll back the application's level if it is cancelled.
    match begin_level::<MySql>(connection).await {
        // With autocommit off, the server reports a transaction only once it has used a table.
        Err(sqlx::Error::BeginFailed) => {
            connection.execute("SELECT 1 FROM processed_messages LIMIT 0").await?;
            begin_level::<MySql>(connection).await?;
        }
        result => result?,
    }
    *on_drop = OnDrop::Level(number);
    Ok(Some(savepoint))
}
