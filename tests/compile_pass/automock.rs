//! The reference's recipe for `mockall`: mock a trait that declares the rewritten signature.

use idempotent_runtime::{Outcome, idempotent};
use sqlx::{SqlitePool, SqliteTransaction};

#[mockall::automock]
trait Ledger {
    fn grant(&self, pool: &SqlitePool, id: u64) -> impl Future<Output = sqlx::Result<Outcome<()>>> + Send;
}

struct Books;

impl Ledger for Books {
    #[idempotent(key = "{id}", consumer = "automock.grant")]
    async fn grant(&self, _tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn the_mock_stands_in_for_the_handler() -> sqlx::Result<()> {
    let pool = super::migrated_pool().await;
    let mut mock = MockLedger::new();
    mock.expect_grant().returning(|_, _| Box::pin(async { Ok(Outcome::Duplicate) }));
    assert_eq!(mock.grant(&pool, 1).await?, Outcome::Duplicate);
    assert_eq!(Books.grant(&pool, 1).await?, Outcome::Processed(()));
    Ok(())
}
