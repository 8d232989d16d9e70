//! Shows every column of both tables as text that is the same on every database and in every run.
//!
//! A time is shown as `now`, or as in `now+2h`, if it was taken from the database's clock while the rows were written.
//! Any other time is shown in UTC, to the millisecond. A token that a delivery chose is shown as `random`.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use sqlx::{AssertSqlSafe, Row as _};

use crate::suite::harness::World;
use crate::{Db, KEY};

pub(super) const DATABASE: &str = <Db as sqlx::Database>::NAME;

/// Milliseconds since 1970.
type Period = RangeInclusive<i64>;

/// The rows of both tables, sorted as text.
pub(super) struct Rows {
    /// `consumer | sender | key | processed_at | expires_at | token | fingerprint | value`
    pub(super) claims: Vec<String>,
    /// `consumer | sender | entity | number | updated_at | token`, without the handlers' names
    pub(super) positions: Vec<String>,
}

impl Rows {
    /// Runs `write`, and reads the tables.
    pub(super) async fn after(world: &World, write: impl Future<Output = sqlx::Result<()>>) -> Self {
        let start = now(world).await;
        write.await.unwrap();
        let period = start..=now(world).await;
        Self { claims: claims(world, &period).await, positions: positions(world, &period).await }
    }
}

/// Gives every row the token 7 and times in 2001, so that any later write to those columns shows.
pub(super) async fn backdate(world: &World) {
    let time = if DATABASE == "PostgreSQL" { "'2001-01-01 00:00:00+00'" } else { "'2001-01-01 00:00:00.000'" };
    world.run(&format!("UPDATE processed_messages SET token = 7, processed_at = {time}, expires_at = {time}")).await;
    world.run(&format!("UPDATE processed_messages_positions SET token = 7, updated_at = {time}")).await;
}

pub(super) async fn clear(world: &World) {
    world.run("DELETE FROM processed_messages; DELETE FROM processed_messages_positions").await;
}

async fn claims(world: &World, period: &Period) -> Vec<String> {
    let [processed_at, expires_at] = ["processed_at", "expires_at"].map(time_as_text);
    let columns = format!("consumer, sender, {KEY}, {processed_at}, {expires_at}, token, fingerprint, value");
    let mut tokens = HashSet::<i64>::new();
    let mut lines = Vec::new();
    for row in fetch(world, &format!("SELECT {columns} FROM processed_messages")).await {
        let token = show_token(row.get(5));
        assert!(token != "random" || tokens.insert(row.get(5)), "two claims have the same token");
        let cells = [
            show_primary_key(&row),
            show_time(row.get(3), period),
            show_time(row.get(4), period),
            token,
            row.get::<Option<&[u8]>, _>(6).map_or("NULL".to_owned(), hex::encode),
            row.get::<Option<&str>, _>(7).unwrap_or("NULL").to_owned(),
        ];
        lines.push(cells.join(" | "));
    }
    lines.sort();
    lines
}

async fn positions(world: &World, period: &Period) -> Vec<String> {
    let columns = format!("consumer, sender, entity, number, {}, token", time_as_text("updated_at"));
    let mut lines = Vec::new();
    for row in fetch(world, &format!("SELECT {columns} FROM processed_messages_positions WHERE consumer <> ''")).await {
        let number: i64 = row.get(3);
        let cells = [show_primary_key(&row), number.to_string(), show_time(row.get(4), period), show_token(row.get(5))];
        lines.push(cells.join(" | "));
    }
    lines.sort();
    lines
}

async fn fetch(world: &World, sql: &str) -> Vec<<Db as sqlx::Database>::Row> {
    sqlx::query(AssertSqlSafe(sql)).fetch_all(&world.pool).await.expect(sql)
}

async fn now(world: &World) -> i64 {
    let clock = match DATABASE {
        "PostgreSQL" => "clock_timestamp()",
        "MySQL" => "UTC_TIMESTAMP(6)",
        _ => "strftime('%Y-%m-%d %H:%M:%f', 'now')",
    };
    parse_time(fetch(world, &format!("SELECT {}", time_as_text(clock))).await[0].get(0))
}

/// Returns the SQL that gives a time in the form in which SQLite stores it.
fn time_as_text(time: &str) -> String {
    match DATABASE {
        "PostgreSQL" => format!("to_char({time} AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.MS')"),
        "MySQL" => format!("left(CAST({time} AS char), 23)"),
        _ => time.to_owned(),
    }
}

fn parse_time(text: &str) -> i64 {
    // SQLite compares times as text, so their spelling matters.
    assert_eq!(text.replace(char::is_numeric, "0"), "0000-00-00 00:00:00.000");
    format!("{text}Z").parse::<jiff::Timestamp>().expect(text).as_millisecond()
}

fn show_primary_key(row: &<Db as sqlx::Database>::Row) -> String {
    [0, 1, 2].map(|column| row.get::<&str, _>(column)).join(" | ")
}

fn show_time(text: &str, period: &Period) -> String {
    let time = parse_time(text);
    let names = [("now", 0), ("now+2h", 7_200_000), ("now+7d", 604_800_000), ("now+36500d", 3_153_600_000_000)];
    let found = names.into_iter().find(|(_, offset)| period.contains(&(time - offset)));
    found.map_or(text, |(name, _)| name).to_owned()
}

fn show_token(token: i64) -> String {
    if (1 << 16..1 << 62).contains(&token) { "random".to_owned() } else { token.to_string() }
}
