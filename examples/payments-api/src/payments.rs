//! Makes and looks up payments.

use std::num::NonZeroU32;

use axum::http::StatusCode;
use serde_json::{Value, json};
use sqlx::{PgPool, PgTransaction};

use crate::problem::Problem;

#[derive(serde::Deserialize)]
pub(crate) struct Payment {
    to: String,
    cents: NonZeroU32,
}

/// Debits the account. Returns the payment's id, or `None` if the funds are insufficient.
pub(crate) async fn pay(tx: &mut PgTransaction<'_>, account: &str, payment: &Payment) -> Result<Option<i64>, Problem> {
    reject_nul("account", account)?;
    reject_nul("to", &payment.to)?;

    let cents = i64::from(payment.cents.get());
    let debit = sqlx::query("UPDATE accounts SET cents = cents - $1 WHERE id = $2 AND cents >= $1")
        .bind(cents)
        .bind(account)
        .execute(&mut **tx)
        .await?;
    if debit.rows_affected() == 0 {
        return Ok(None);
    }
    let id = sqlx::query_scalar("INSERT INTO payments (account, payee, cents) VALUES ($1, $2, $3) RETURNING id")
        .bind(account)
        .bind(&payment.to)
        .bind(cents)
        .fetch_one(&mut **tx)
        .await?;
    Ok(Some(id))
}

pub(crate) async fn find(pool: &PgPool, account: &str, id: i64) -> Result<Option<Value>, Problem> {
    reject_nul("account", account)?;
    let row: Option<(String, i64)> = sqlx::query_as("SELECT payee, cents FROM payments WHERE account = $1 AND id = $2")
        .bind(account)
        .bind(id)
        .fetch_optional(pool)
        .await?;
    Ok(row.map(|(to, cents)| json!({ "id": id, "to": to, "cents": cents })))
}

/// Rejects the one character that PostgreSQL cannot store as text.
fn reject_nul(field: &str, value: &str) -> Result<(), Problem> {
    if value.contains('\0') {
        return Err(Problem::new(StatusCode::BAD_REQUEST, format!("`{field}` must not contain a NUL character")));
    }
    Ok(())
}
