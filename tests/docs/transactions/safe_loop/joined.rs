//! The safe loop around a `join` handler that loses its transaction.

use idempotent_runtime::{Claim, deliver, join};
use sqlx::{Executor as _, PgTransaction};

use crate::harness::fixture::Fixture;

include_page!("transactions.1");

/// After the first, the loop's rollback would succeed and leave the account unpaid. After the second, it would fail
/// with an error that is retried.
const FAULTS: [&str; 2] = ["RELEASE callers", "ROLLBACK; BEGIN"];

async fn credit(tx: &mut PgTransaction<'_>, account: i64) -> sqlx::Result<()> {
    let fault = FAULTS[usize::try_from(account).unwrap()];
    tx.execute("SAVEPOINT callers").await?;
    join(tx, &Claim::new("credit", account)?, async |tx| tx.execute(fault).await).await.map(drop)
}

#[tokio::test]
async fn its_dead_letter_fails_the_whole_message() {
    let db = Fixture::new().await;
    let claim = Claim::new("payout", 1).unwrap();
    for account in [0, 1] {
        let in_a_handler = deliver(&db.app, &claim, async |tx| pay_all(tx, &[account]).await).await.unwrap_err();
        let in_own_transaction = pay_all(&mut db.app.begin().await.unwrap(), &[account]).await.unwrap_err();
        for error in [in_a_handler, in_own_transaction] {
            assert_eq!(Disposition::of(&error), Disposition::DeadLetter, "{account}: {error}");
        }
        assert_eq!(db.count("processed_messages").await, 0);
    }
}
