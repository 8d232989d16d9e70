//! The listings and the statements of "Repair messages", for the tests that follow its steps.

use url::Url;

use crate::harness::fixture::{code_spans, page, recipe, section};

mod listing {
    include_page!("runbook.1");
    include_page!("runbook.2");

    pub(crate) async fn call_store_claim<DB: Database>(
        pool: &sqlx::Pool<DB>,
        claim: Claim,
    ) -> sqlx::Result<Outcome<()>> {
        Box::pin(store_claim(pool, claim)).await
    }

    pub(crate) async fn call_settle_payment(pool: &sqlx::PgPool, claim: Claim) -> sqlx::Result<Outcome<i64>> {
        Box::pin(settle_payment(pool, claim)).await
    }

    /// For a test that has one request at a time, so that any payment is that request's.
    async fn find_or_book_payment(tx: &mut sqlx::PgTransaction<'_>) -> sqlx::Result<i64> {
        match sqlx::query_scalar("SELECT id FROM payments").fetch_optional(&mut **tx).await? {
            Some(id) => Ok(id),
            None => {
                sqlx::query_scalar("INSERT INTO payments (cents) VALUES (1) RETURNING id").fetch_one(&mut **tx).await
            }
        }
    }
}

pub(crate) use listing::{call_settle_payment as settle_payment, call_store_claim as store_claim};

/// Adds the page's parameter, which selects the schema `tenant_a`.
pub(crate) fn url_with_path(url: &str) -> String {
    let page = page("runbook");
    let parameter = code_spans(section(&page, "Repair messages")).find(|code| code.starts_with("options=")).unwrap();
    let separator = if Url::parse(url).unwrap().query().is_some() { '&' } else { '?' };
    format!("{url}{separator}{parameter}")
}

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
