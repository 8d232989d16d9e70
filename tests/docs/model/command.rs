//! A transaction of the operator's command, which calls the runbook's listings.

use idempotent_runtime::{Claim, Outcome};
use sqlx::{MySql, Postgres, Sqlite};

use crate::runbook::listings::Repair;

pub(super) enum Command {
    Postgres(Repair<Postgres>),
    MariaDb(Repair<MySql>),
    Sqlite(Repair<Sqlite>),
}

/// Evaluates a future that is generic over the database.
macro_rules! on_repair {
    ($command:expr, |$repair:ident| $future:expr) => {
        match $command {
            Command::Postgres($repair) => Box::pin($future).await,
            Command::MariaDb($repair) => Box::pin($future).await,
            Command::Sqlite($repair) => Box::pin($future).await,
        }
    };
}

impl Command {
    pub(super) async fn store_claim(&mut self, claim: Claim) -> sqlx::Result<Outcome<()>> {
        on_repair!(self, |repair| repair.store_claim(claim))
    }

    pub(super) async fn delete_claim(&mut self, consumer: &str, claim: &Claim) -> anyhow::Result<()> {
        on_repair!(self, |repair| repair.delete_claim(consumer, claim))
    }

    pub(super) async fn set_position(
        &mut self,
        consumer: &str,
        claim: &Claim,
        from: Option<i64>,
        to: i64,
    ) -> anyhow::Result<()> {
        on_repair!(self, |repair| repair.set_position(consumer, claim, from, to))
    }

    pub(super) async fn execute(&mut self, sql: &str) {
        on_repair!(self, |repair| repair.execute(sql));
    }

    pub(super) async fn commit(self) {
        on_repair!(self, |repair| repair.commit());
    }

    pub(super) async fn roll_back(self) {
        on_repair!(self, |repair| repair.roll_back());
    }
}
