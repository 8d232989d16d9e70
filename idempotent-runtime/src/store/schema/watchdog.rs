//! Tells a slow migration from a dead connection.
//!
//! Both look the same to the client, and any fixed timeout would be too short for some table. So a second connection
//! asks the server whether the migration's session is still working.

use std::io;
use std::pin::pin;
use std::time::Duration;

use sqlx::{Connection as _, Pool};
use tokio::time::timeout;

use super::interface::Schema;

const PROBE_INTERVAL: Duration = Duration::from_secs(20);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// One failed probe proves nothing: it may fall between two statements, or fail to connect.
const MAX_FAILED_PROBES: u32 = 3;

/// Awaits `work` for as long as the server reports `session` as active.
pub(crate) async fn while_active<DB: Schema>(
    pool: &Pool<DB>,
    session: Option<String>,
    work: impl Future<Output = sqlx::Result<()>>,
) -> sqlx::Result<()> {
    let (Some(session), Some(sql)) = (session, DB::ACTIVE_SESSIONS) else { return work.await };
    let mut work = pin!(work);
    let mut failed_probes = 0;
    loop {
        if let Ok(result) = timeout(PROBE_INTERVAL, &mut work).await {
            return result;
        }
        if failed_probes == MAX_FAILED_PROBES {
            let message = "the database did not reply, and did not confirm that the migration is still running";
            return Err(io::Error::new(io::ErrorKind::TimedOut, message).into());
        }
        match timeout(PROBE_TIMEOUT, active_sessions(pool, sql)).await {
            Ok(Ok(sessions)) if sessions.contains(&session) => {
                tracing::info!(session, "the migration is still running");
                failed_probes = 0;
            }
            _ => {
                tracing::warn!(session, "cannot confirm that the migration is still running");
                failed_probes += 1;
            }
        }
    }
}

/// Connects outside the pool, because the migration may hold the pool's only connection.
async fn active_sessions<DB: Schema>(pool: &Pool<DB>, sql: &str) -> sqlx::Result<Vec<String>> {
    let mut connection = DB::Connection::connect_with(&pool.connect_options()).await?;
    let rows = DB::run_script(&mut connection, sql).await?;
    connection.close().await?;
    Ok(rows.concat())
}
