//! Handlers whose retention a purge can take for a raised one, and the claims that their earlier version stored.

use idempotent_runtime::{Claim, deliver, idempotent};
use sqlx::{Database as _, Transaction};

use crate::suite::harness::{World, record};
use crate::{Db, KEY};

/// In milliseconds.
pub(crate) const DAY: i64 = 86_400_000;

/// The name of [`raised`]. The other handlers' names start with it.
pub(crate) const RAISED: &str = "tests.raised";

#[idempotent(consumer = "tests.raised", key = "{id}", retention = "45d")]
pub(crate) async fn raised(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    record(tx, id).await
}

/// Edits the records to those of an earlier version, in which these handlers had a retention of so many days.
pub(crate) async fn had_retention(world: &World, days: i64) {
    let (micros, records) = (days * 86_400_000_000, format!("consumer = '' AND entity LIKE '{RAISED}%'"));
    world.run(&format!("UPDATE processed_messages_positions SET number = {micros} WHERE {records}")).await;
}

/// Returns SQL for the time that many days ago.
pub(crate) fn days_ago(days: u32) -> String {
    match Db::NAME {
        "PostgreSQL" => format!("now() - interval '{} hours'", days * 24),
        "MySQL" => format!("UTC_TIMESTAMP(6) - INTERVAL {days} DAY"),
        _ => format!("strftime('%Y-%m-%d %H:%M:%f', 'now', '-{days} days')"),
    }
}

/// Stores a claim that is `age` days old, and expired yesterday.
pub(crate) async fn store_expired(world: &World, consumer: &'static str, key: &str, age: u32) {
    let claim = Claim::new(consumer, key).unwrap();
    assert!(deliver(&world.pool, &claim, async |tx| record(tx, key).await).await.unwrap().is_processed());
    let times = format!("processed_at = {}, expires_at = {}", days_ago(age), days_ago(1));
    world.run(&format!("UPDATE processed_messages SET {times} WHERE {KEY} = '{key}'")).await;
}

/// Stores claims of [`RAISED`] with the keys from 0 up, and with one expiry that has passed.
///
/// Those with an even key are ten days old, and so within its retention. The others are fifty days old.
pub(crate) async fn store_backlog(world: &World, hundreds: u32) {
    let range = |end: u32| (0..end).map(|n| format!("SELECT {n} AS n")).collect::<Vec<_>>().join(" UNION ALL ");
    let (young, old, hundreds, ones) = (days_ago(10), days_ago(50), range(hundreds), range(100));
    let insert = format!(
        "INSERT INTO processed_messages (consumer, sender, {KEY}, processed_at, expires_at, token)
        SELECT '{RAISED}', '', concat(n), CASE n % 2 WHEN 0 THEN {young} ELSE {old} END, '2001-01-01 00:00:00', 0
        FROM (SELECT a.n * 100 + b.n AS n FROM ({hundreds}) AS a, ({ones}) AS b) AS numbers"
    );
    world.run(&insert).await;
}

/// Counts the claims that have the expiry of [`store_backlog`].
pub(crate) const COUNT_BACKLOG: &str = "SELECT count(*) FROM processed_messages WHERE expires_at < '2002-01-01'";
