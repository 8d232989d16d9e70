//! Reads the database's clock and the expiry of a claim, in milliseconds since 1970, and ages claims.

use sqlx::Database as _;

use crate::suite::harness::World;
use crate::{Db, KEY};

pub(crate) async fn now(world: &World) -> i64 {
    let clock = match Db::NAME {
        "PostgreSQL" => "clock_timestamp()",
        "MySQL" => "UTC_TIMESTAMP(6)",
        _ => "'now'",
    };
    world.number(&format!("SELECT {}", in_millis(clock))).await
}

pub(crate) async fn expiry(world: &World, key: &str) -> i64 {
    world.number(&format!("SELECT {} FROM processed_messages WHERE {KEY} = '{key}'", in_millis("expires_at"))).await
}

/// Asserts that a claim expires `retention` after a moment between `start` and now.
pub(crate) async fn assert_is_kept_for(world: &World, key: &str, start: i64, retention: i64) {
    let counted_from = expiry(world, key).await - retention;
    let call = start..=now(world).await;
    assert!(call.contains(&counted_from), "{key}: {counted_from} is not in {call:?}");
}

/// Moves every claim's expiry back, as if that many days had passed.
pub(crate) async fn age_claims(world: &World, days: u32) {
    let earlier = match Db::NAME {
        "SQLite" => format!("strftime('%Y-%m-%d %H:%M:%f', expires_at, '-{days} days')"),
        _ => format!("expires_at - INTERVAL '{days}' DAY"),
    };
    world.run(&format!("UPDATE processed_messages SET expires_at = {earlier}")).await;
}

fn in_millis(time: &str) -> String {
    match Db::NAME {
        "PostgreSQL" => format!("(extract(epoch FROM date_trunc('milliseconds', {time})) * 1000)::bigint"),
        "MySQL" => format!("TIMESTAMPDIFF(MICROSECOND, '1970-01-01', {time}) DIV 1000"),
        _ => format!("CAST(round((julianday({time}) - 2440587.5) * 86400000) AS integer)"),
    }
}
