//! Reads every table, so that the check can see what a delivery has changed.

use std::collections::BTreeMap;
use std::time::Duration;

use sqlx::{Connection as _, Pool};
use tokio::time::{Instant, sleep};

use crate::database::Database;
use crate::store::request::{RawValue, fetch_text};

/// Longer than the library and sqlx together take to give up on a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The sorted rows of each table, by table name.
pub(super) struct Snapshot(BTreeMap<String, Vec<Vec<RawValue>>>);

impl Snapshot {
    /// Reads the tables once no delivery is using `pool`.
    pub(super) async fn read<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<Self> {
        wait_until_idle(pool).await?;
        Self::read_on::<DB>(&mut *pool.acquire().await?).await
    }

    pub(super) async fn read_on<DB: Database>(connection: &mut DB::Connection) -> sqlx::Result<Self> {
        // The commit of a closed connection may still land. Seen in some tables only, it would count as two changes.
        let mut transaction = connection.begin_with(DB::BEGIN_SNAPSHOT).await?;
        let mut tables = BTreeMap::new();
        for table in fetch_text::<DB>(&mut transaction, DB::LIST_TABLES).await? {
            let (name, sql) = (table[0].clone(), &table[1]);
            let mut rows = DB::fetch_raw(&mut transaction, sql).await?;
            rows.sort_unstable();
            tables.insert(name, rows);
        }
        transaction.rollback().await?;
        Ok(Self(tables))
    }

    /// Returns the name of a table that was created, changed or dropped.
    pub(super) fn first_difference<'a>(&'a self, other: &'a Self) -> Option<&'a String> {
        self.0.keys().chain(other.0.keys()).find(|&name| self.0.get(name) != other.0.get(name))
    }
}

/// Waits for deliveries to release their connections, since a cancelled one may have a commit in flight.
async fn wait_until_idle<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    let start = Instant::now();
    while pool.num_idle() < pool.size() as usize {
        if start.elapsed() > IDLE_TIMEOUT {
            return Err(sqlx::Error::InvalidArgument(format!(
                "the pool did not become idle within {IDLE_TIMEOUT:?} of a delivery, so the tables cannot be compared: \
                 release any connection that the test or a background task holds"
            )));
        }
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}
