//! The job and its effect on the database.

use idempotent_runtime::idempotent;
use sqlx::PgTransaction;

pub(crate) const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS invoices (number bigserial PRIMARY KEY, month text, customer text);
    CREATE TABLE IF NOT EXISTS customers (id text PRIMARY KEY);
    INSERT INTO customers SELECT 'cust_' || number FROM generate_series(1, 100) number ON CONFLICT DO NOTHING";

#[derive(serde::Serialize, serde::Deserialize)]
pub(crate) struct Invoice {
    pub(crate) month: String,
    pub(crate) customer: String,
}

/// Writes an invoice.
///
/// The key describes the work, because a job gets a new id each time it is queued. There is no `retention`, because
/// someone can queue an old month again at any time.
#[idempotent(key = "invoice:{invoice.month}:{invoice.customer}")]
pub(crate) async fn write(tx: &mut PgTransaction<'_>, invoice: &Invoice) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO invoices (month, customer) VALUES ($1, $2)")
        .bind(&invoice.month)
        .bind(&invoice.customer)
        .execute(&mut **tx)
        .await?;
    Ok(())
}
