//! Tells a slow migration from a dead connection.
//!
//! Both look the same to the client, and any fixed timeout would be too short for some table. So a second connection
//! asks the server whether the migration's session is still working.

use std::io;
use std::pin::pin;
use std::time::Duration;

use sqlx::{Connection as _, Pool};
use tokio::time::{Instant, timeout, timeout_at};

use super::interface::Schema;
use crate::store::request::fetch_text;

const PROBE_INTERVAL: Duration = Duration::from_secs(20);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// One failed probe proves nothing: it may fall between two statements, or fail to connect.
const MAX_FAILED_PROBES: u32 = 3;

/// Bounds a run of inconclusive probes, because a dead connection may itself keep the account at its connection limit.
const UNCONFIRMED_TIMEOUT: Duration = Duration::from_hours(1);

/// What a second connection learned about the migration's session.
enum Liveness {
    Active,
    /// The server is unreachable, or reports that the session is not working.
    Failed(String),
    /// The server is reachable but did not say, as at a connection limit or behind a pooler with no free connection.
    Inconclusive(String),
}

/// Awaits `work`, and fails if the connection of `session` appears to be dead.
pub(crate) async fn while_active<DB: Schema>(
    pool: &Pool<DB>,
    session: Option<String>,
    work: impl Future<Output = sqlx::Result<()>>,
) -> sqlx::Result<()> {
    let (Some(session), Some(sql)) = (session, DB::ACTIVE_SESSIONS) else { return work.await };
    let mut work = pin!(work);
    let mut failed_probes = 0;
    let mut last_confirmed = Instant::now();
    loop {
        if let Ok(result) = timeout(PROBE_INTERVAL, &mut work).await {
            return result;
        }
        if failed_probes == MAX_FAILED_PROBES || last_confirmed.elapsed() > UNCONFIRMED_TIMEOUT {
            let message = "the database did not reply, and did not confirm that the migration is still running";
            return Err(io::Error::new(io::ErrorKind::TimedOut, message).into());
        }
        match probe(pool, sql, &session).await {
            Liveness::Active => {
                tracing::info!(session, "the migration is still running");
                failed_probes = 0;
                last_confirmed = Instant::now();
            }
            Liveness::Failed(reason) => {
                tracing::warn!(
                    session,
                    reason,
                    "cannot confirm that the migration is still running. If this goes on, `migrate` fails: check the \
                     connection to the server, and call it again"
                );
                failed_probes += 1;
            }
            Liveness::Inconclusive(reason) => {
                tracing::warn!(
                    session,
                    reason,
                    "cannot confirm that the migration is still running, but the server is up. `migrate` waits for up \
                     to an hour like this: check that the server or pooler has a connection to spare"
                );
            }
        }
    }
}

/// Connects outside the pool, because the migration may hold the pool's only connection.
async fn probe<DB: Schema>(pool: &Pool<DB>, sql: &str, session: &str) -> Liveness {
    let deadline = Instant::now() + PROBE_TIMEOUT;
    let mut connection = match timeout_at(deadline, DB::Connection::connect_with(&pool.connect_options())).await {
        Ok(Ok(connection)) => connection,
        Ok(Err(sqlx::Error::Database(refusal))) => return Liveness::Inconclusive(refusal.to_string()),
        Ok(Err(error)) => return Liveness::Failed(error.to_string()),
        Err(_) => return Liveness::Failed("connecting timed out".to_owned()),
    };
    let sessions = timeout_at(deadline, fetch_text::<DB>(&mut connection, sql)).await;
    let _ = timeout_at(deadline, connection.close()).await;
    match sessions {
        Ok(Ok(rows)) if rows.iter().flatten().any(|id| id == session) => Liveness::Active,
        Ok(Ok(_)) => Liveness::Failed("the session is idle or has ended".to_owned()),
        Ok(Err(error)) => Liveness::Inconclusive(error.to_string()),
        Err(_) => Liveness::Inconclusive("the query timed out".to_owned()),
    }
}
