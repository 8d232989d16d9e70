//! Prints what the two consumers' databases contain.

use std::io::{Write as _, stdout};

use sqlx::SqlitePool;

use crate::crash::Crash;
use crate::schedule::{Delivery, Event};

/// A UUID fits.
const MAX_ID_WIDTH: usize = 36;

pub(crate) struct Report {
    with_attribute: SqlitePool,
    without_attribute: SqlitePool,
    id_width: usize,
}

impl Report {
    pub(crate) fn new(
        with_attribute: &str,
        without_attribute: &str,
        deliveries: &[Delivery<'_>],
    ) -> sqlx::Result<Self> {
        let shown = deliveries.iter().filter(|delivery| delivery.is_shown);
        Ok(Self {
            with_attribute: SqlitePool::connect_lazy(with_attribute)?,
            without_attribute: SqlitePool::connect_lazy(without_attribute)?,
            id_width: shown.map(|delivery| label(delivery.id).chars().count()).fold("message".len(), usize::max),
        })
    }

    pub(crate) fn print_heading(&self) -> anyhow::Result<()> {
        writeln!(stdout(), "Each message should ship one parcel. Two consumers get the same messages,")?;
        writeln!(stdout(), "and are killed at the same points.\n")?;
        self.print_row("message", "what happens", "with #[idempotent]", "without it")
    }

    /// Prints how many parcels a message has after this delivery.
    pub(crate) async fn print_delivery(&self, delivery: &Delivery<'_>) -> anyhow::Result<()> {
        let event = match delivery.event {
            Event::Delivered => "delivered",
            Event::SentAgain => "sent again",
            Event::Killed(Crash::BeforeCommit) => "killed between write and commit",
            Event::Killed(Crash::AfterCommit) => "killed between commit and ack",
            Event::Redelivered => "redelivered",
        };
        let with_attribute = describe_parcels(&self.with_attribute, delivery.id).await?;
        let without_attribute = describe_parcels(&self.without_attribute, delivery.id).await?;
        self.print_row(&label(delivery.id), event, &with_attribute, &without_attribute)
    }

    fn print_row(&self, id: &str, event: &str, with_attribute: &str, without_attribute: &str) -> anyhow::Result<()> {
        let width = self.id_width;
        Ok(writeln!(stdout(), "{id:width$}  {event:31}  {with_attribute:20}  {without_attribute}")?)
    }

    /// Counts what the consumers did. Call this after they have exited.
    pub(crate) async fn into_totals(self, kills: Vec<Crash>) -> sqlx::Result<Totals> {
        let (deliveries, distinct, duplicates, effects) = sqlx::query_as(
            "SELECT count(*),
                    count(DISTINCT id),
                    count(*) FILTER (WHERE outcome = 'duplicate'),
                    (SELECT count(*) FROM parcels)
             FROM deliveries",
        )
        .fetch_one(&self.with_attribute)
        .await?;
        let effects_without_attribute =
            sqlx::query_scalar("SELECT count(*) FROM parcels").fetch_one(&self.without_attribute).await?;
        // Windows cannot delete a file that is open.
        self.with_attribute.close().await;
        self.without_attribute.close().await;
        Ok(Totals { deliveries, distinct, duplicates, effects, effects_without_attribute, kills })
    }
}

/// Makes an id from the input safe to print, and short enough for its column.
fn label(id: &str) -> String {
    let text = id.escape_debug().to_string();
    if text.chars().count() <= MAX_ID_WIDTH {
        return text;
    }
    text.chars().take(MAX_ID_WIDTH - 1).chain(['…']).collect()
}

async fn describe_parcels(pool: &SqlitePool, id: &str) -> sqlx::Result<String> {
    let (parcels, was_skipped): (i64, bool) = sqlx::query_as(
        "SELECT (SELECT count(*) FROM parcels WHERE id = ?), outcome IS 'duplicate'
         FROM deliveries ORDER BY rowid DESC LIMIT 1",
    )
    .bind(id)
    .fetch_one(pool)
    .await?;
    let noun = if parcels == 1 { "parcel" } else { "parcels" };
    let note = if was_skipped { " (duplicate)" } else { "" };
    Ok(format!("{parcels} {noun}{note}"))
}

#[derive(Default)]
pub(crate) struct Totals {
    deliveries: i64,
    pub(crate) distinct: i64,
    duplicates: i64,
    pub(crate) effects: i64,
    effects_without_attribute: i64,
    kills: Vec<Crash>,
}

impl Totals {
    pub(crate) fn print_comparison(&self) -> anyhow::Result<()> {
        let count = |crash| self.kills.iter().filter(|kill| **kill == crash).count();
        let (before, after) = (count(Crash::BeforeCommit), count(Crash::AfterCommit));
        let effects = self.effects_without_attribute;
        writeln!(stdout(), "\nCrashes in all: {before} before the commit, and {after} after it.")?;
        writeln!(stdout(), "Without the attribute: {effects} effects, {} too many.", effects - self.distinct)?;
        Ok(writeln!(stdout(), "\nWith #[idempotent]:")?)
    }

    pub(crate) fn print_summary(&self) -> anyhow::Result<()> {
        let Self { deliveries, distinct, duplicates, effects, .. } = self;
        let kills = self.kills.len();
        let cut_off = deliveries - duplicates - effects;
        let messages = format!("{deliveries} deliveries of {distinct} distinct messages");
        writeln!(stdout(), "{messages}, to a consumer that was killed {kills} times:")?;
        Ok(writeln!(stdout(), "{duplicates} duplicates skipped, {cut_off} deliveries cut off, {effects} effects")?)
    }
}
