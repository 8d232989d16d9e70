//! Creates the tables.

use sqlx::Pool;

use super::position::position;
use crate::claim::Claim;
use crate::database::Database;
use crate::pipeline::errors::map_table_error;
use crate::store::guard::read;

/// Creates the tables, unless they are there.
///
/// Call it at every start: any number of instances may do so at once. It does not touch the application's own
/// migrations. To let those create the tables instead, copy the file of your database from the crate's `src`:
/// `postgres.sql`, `mysql.sql` or `sqlite.sql`. Should a later version need other tables, its changelog says how to change
/// these.
///
/// # Errors
///
/// The database's, and [`Error::NotMigrated`](crate::Error::NotMigrated) if a table of that name belongs to somebody else.
pub async fn migrate<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    // Where they are, nothing is created: even an index that exists would wait for all deliveries, and make the next
    // ones wait.
    if read(pool, async |connection| DB::number(connection, DB::EXISTS).await).await? == 0 {
        DB::execute(&mut *pool.acquire().await?, DB::SCHEMA).await.map_err(map_table_error::<DB>)?;
    }
    // Another table may have one of the names. Reading from them shows that.
    read(pool, async |connection| DB::fetch_claim(connection, &Claim::without_key("migrate")).await)
        .await
        .map_err(map_table_error::<DB>)?;
    position(pool, "", "", "").await.map(drop)
}
