//! The listing and the statements of "Repair messages", for the tests that follow its steps.

use crate::harness::fixture::recipe;

mod page {
    include_page!("runbook.1");

    pub(crate) async fn call<DB: Database>(pool: &sqlx::Pool<DB>, claim: Claim) -> sqlx::Result<Outcome<()>> {
        Box::pin(store_claim(pool, claim)).await
    }
}

pub(crate) use page::call as store_claim;

pub(crate) fn delete_claim(consumer: &str, sender: &str, key: &str) -> String {
    let statement = recipe("runbook", "Rerun a message", 0);
    statement.replace("billing.grant_credit", consumer).replace("stripe", sender).replace("evt_123", key)
}

/// The stored forms that name a position.
#[derive(Clone, Copy)]
pub(crate) struct Position<'a> {
    pub(crate) consumer: &'a str,
    pub(crate) sender: &'a str,
    pub(crate) entity: &'a str,
}

impl Position<'_> {
    /// Returns a query for the number alone.
    pub(crate) fn look_up(self) -> String {
        let Self { consumer, sender, entity } = self;
        let query = recipe("runbook", "A message seems lost", 1).replace("order-7", entity).replace(';', "");
        format!("SELECT number FROM ({query}) AS found WHERE consumer = '{consumer}' AND sender = '{sender}'")
    }

    /// Returns the statement that moves the position from its `present` number, or inserts it if it has none.
    pub(crate) fn set(self, present: Option<i64>, number: i64) -> String {
        let statement = match present {
            Some(present) => recipe("runbook", "Set a position", 0)
                .replace("AND number = 4", &format!("AND number = {present}"))
                .replace("SET number = 5", &format!("SET number = {number}")),
            None => recipe("runbook", "Set a position", 1).replace(", 1, ", &format!(", {number}, ")),
        };
        statement
            .replace("'7'", &format!("'{}'", self.entity))
            .replace("''", &format!("'{}'", self.sender))
            .replace("ledger.book", self.consumer)
    }
}
