//! Delivers one message.

use sqlx::{Pool, Transaction};

use crate::claim::Claim;
use crate::database::Database;
use crate::flow::call::Call;
use crate::flow::process::process;
use crate::flow::report::report_single;
use crate::outcome::Outcome;

/// Runs `handler` in a transaction that claims the message, unless an earlier delivery has claimed it.
///
/// This is the equivalent of `#[idempotent]`. It commits if the handler returns `Ok`, and rolls back otherwise.
/// Acknowledge the message whenever it returns `Ok`.
///
/// ```
/// # async fn example(pool: sqlx::SqlitePool) -> sqlx::Result<()> {
/// use idempotent_runtime::{Claim, deliver};
///
/// let claim = Claim::new("billing.grant_credit", "evt_1")?;
/// let outcome = deliver(&pool, &claim, async |tx| -> sqlx::Result<i64> {
///     let update = "UPDATE accounts SET cents = cents + 500 WHERE id = 7 RETURNING cents";
///     sqlx::query_scalar(update).fetch_one(&mut **tx).await
/// })
/// .await?;
/// println!("{}", outcome.as_str());
/// # Ok(())
/// # }
/// # #[tokio::main]
/// # async fn main() -> sqlx::Result<()> {
/// #     let pool = sqlx::SqlitePool::connect("sqlite::memory:").await?;
/// #     idempotent_runtime::migrate(&pool).await?;
/// #     sqlx::query("CREATE TABLE accounts (id integer, cents integer)").execute(&pool).await?;
/// #     example(pool.clone()).await.expect_err("the account does not exist yet");
/// #     sqlx::query("INSERT INTO accounts VALUES (7, 0)").execute(&pool).await?;
/// #     example(pool.clone()).await?;
/// #     example(pool.clone()).await?;
/// #     let cents: i64 = sqlx::query_scalar("SELECT cents FROM accounts").fetch_one(&pool).await?;
/// #     assert_eq!(cents, 500);
/// #     Ok(())
/// # }
/// ```
///
/// A delivery without `join` replaces a dead connection itself. So on a pool that only such deliveries use,
/// `test_before_acquire(false)` saves sqlx's ping, which is a round trip.
///
/// # Rules for the handler
///
/// `handler` must follow [the guide's rules](crate::guide::guarantees#rules-for-a-handler), or its writes can be lost or
/// repeated.
///
/// # Errors
///
/// Returns the handler's error, a database error, or an [`Error`](crate::Error) inside `sqlx::Error`.
/// [`Disposition::of`](crate::Disposition::of) says whether to retry.
///
/// # Cancel safety
///
/// Dropping the future rolls back both the claim and the handler's writes. If `COMMIT` had already been sent, both may
/// be committed instead. It is always safe to deliver the message again.
pub async fn deliver<DB, T, E, F>(pool: &Pool<DB>, claim: &Claim, handler: F) -> Result<Outcome<T>, E>
where
    DB: Database,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>) -> Result<T, E>,
{
    report_single(process(pool, Call::single(claim), async move |tx, _| handler(tx).await).await)
}
