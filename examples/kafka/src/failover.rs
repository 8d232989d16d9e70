//! Notices that the database has lost commits, as it does when it fails over to an asynchronous standby.
//!
//! The positions go back with the data, but the client reads on from the offsets in its memory. Its next write would
//! move a position past the lost records. So a position only moves on a server that has everything finished before it.

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;
use std::time::Duration;

use consumer_support::with_database_timeout;
use sqlx::{AssertSqlSafe, PgPool, PgTransaction, Row as _};

use crate::handler::{CONSUMER, TOPIC};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// For each partition, the highest position that the database has confirmed to one client.
///
/// An entry outlasts a rebalance, because a batch can still hold records from before it.
#[derive(Default)]
pub(crate) struct Finished(Mutex<BTreeMap<i32, i64>>);

/// A database server that had every finished offset. Its start time identifies it.
pub(crate) struct Server {
    start_time: String,
}

struct Comparison {
    server: Server,
    /// Describes a position that has gone back, if there is one.
    loss: Option<String>,
}

impl Finished {
    pub(crate) fn record(&self, partition: i32, offset: i64) {
        let mut offsets = self.0.lock().expect("no holder panics");
        let highest = offsets.entry(partition).or_insert(offset);
        *highest = offset.max(*highest);
    }

    /// Returns the server on which the next write may move a position. Fails while a position has gone back.
    pub(crate) async fn verify(&self, pool: &PgPool) -> sqlx::Result<Server> {
        let Comparison { server, loss } = self.compare(pool).await?;
        loss.map_or(Ok(server), |loss| Err(outage(&loss)))
    }

    /// Waits until a position has gone back, even if no record arrives, and describes that.
    pub(crate) async fn wait_for_loss(&self, pool: &PgPool) -> String {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            // An outage is left for the next write to report.
            if let Ok(Comparison { loss: Some(loss), .. }) = with_database_timeout(self.compare(pool)).await {
                return loss;
            }
        }
    }

    async fn compare(&self, pool: &PgPool) -> sqlx::Result<Comparison> {
        let finished = self.0.lock().expect("no holder panics").clone();
        // One statement without parameters, so that not even a pooler can split it between two connections.
        let select = format!(
            "SELECT pg_postmaster_start_time()::text, coalesce(entity, ''), coalesce(number, -1)
             FROM (SELECT) AS at_least_one_row
             LEFT JOIN processed_messages_positions ON consumer = '{CONSUMER}' AND sender = ''"
        );
        let rows = sqlx::raw_sql(AssertSqlSafe(select)).fetch_all(pool).await?;
        let stored: BTreeMap<String, i64> = rows.iter().map(|row| (row.get(1), row.get(2))).collect();
        let loss = finished.into_iter().find_map(|(partition, offset)| {
            let position = stored.get(&format!("{TOPIC}/{partition}")).copied().unwrap_or(-1);
            (position < offset).then(|| format!("partition {partition} has gone back from {offset} to {position}"))
        });
        Ok(Comparison { server: Server { start_time: rows[0].get(0) }, loss })
    }
}

impl Server {
    /// Fails if the transaction is on another server.
    ///
    /// Pools and proxies reconnect without an error, so only the transaction itself can show that no failover has come
    /// between the comparison and the write.
    pub(crate) async fn check(&self, tx: &mut PgTransaction<'_>) -> sqlx::Result<()> {
        let query = sqlx::query_scalar("SELECT pg_postmaster_start_time()::text");
        let start_time: String = query.fetch_one(&mut **tx).await?;
        if start_time == self.start_time { Ok(()) } else { Err(outage("its server has changed")) }
    }
}

/// The consumer retries an I/O error without counting an attempt.
fn outage(reason: &str) -> sqlx::Error {
    io::Error::other(reason).into()
}

#[cfg(test)]
mod tests {
    use servers::{PostgresFixture, Proxy};

    use super::*;
    use crate::handler::advance;

    /// Dead letters and transaction markers move a position this way. The tests of a whole consumer cannot time it.
    #[tokio::test]
    async fn a_position_does_not_advance_on_a_server_that_was_not_compared() {
        let old = PostgresFixture::start().await;
        idempotent_runtime::migrate(&old.pool).await.unwrap();
        let server = servers::Server::standby(old.server.url()).await;
        let new = PostgresFixture { pool: PgPool::connect(server.url()).await.unwrap(), server };
        new.execute("SELECT pg_promote()").await;
        let address = Proxy::start(old.server.url()).await;
        let pool = PgPool::connect(address.url()).await.unwrap();
        let finished = Finished::default();
        let advance_to = async |offset| advance(&pool, &finished, 0, offset, async |_| Ok(())).await;
        advance_to(5).await.unwrap();

        let lock = old.block_writes("processed_messages_positions").await;
        let fail_over = async {
            old.wait_for_blocked_write().await;
            address.redirect(new.server.url());
            drop(lock);
        };
        let (result, ()) = tokio::join!(advance_to(6), fail_over);
        let error = result.unwrap_err().to_string();
        assert!(error.contains("its server has changed"), "{error}");
        let error = advance_to(6).await.unwrap_err().to_string();
        assert!(error.contains("partition 0 has gone back from 5 to -1"), "{error}");
        assert_eq!(new.number("SELECT count(*) FROM processed_messages_positions WHERE consumer <> ''").await, 0);
    }
}
