//! The runbook's statements, beside the row of another message that could be taken for the right one.

use idempotent_runtime::{Claim, Outcome, deliver};
use sqlx::{AssertSqlSafe, ColumnIndex, Decode, Executor, Pool, Row as _, Type};

use crate::harness::fixture::recipe;

async fn send<DB: idempotent_runtime::Database>(pool: &Pool<DB>, claim: &Claim) -> Outcome<()> {
    deliver(pool, claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap()
}

/// A key that is quoted by the rule for consoles deletes its own claim, and no other.
pub(super) async fn check_pasted_keys<DB>(pool: &Pool<DB>)
where
    DB: idempotent_runtime::Database,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    const KEYS: [&str; 7] = ["CORP1001", r"CORP\1001", r"CORP\\1001", "o'brien", "o''brien", r"a\'", r#""a"\"#];
    let claim = |key| Claim::new("billing.grant_credit", key).unwrap().sender("stripe");
    let keys_that_run_after_deleting = async |pasted: &str| {
        let delete = recipe("runbook", "Rerun a message", 0).replace("evt_123", pasted);
        pool.execute(AssertSqlSafe(delete)).await.unwrap();
        let mut processed = Vec::new();
        for key in KEYS {
            if send(pool, &claim(key)).await.is_processed() {
                processed.push(key);
            }
        }
        processed
    };
    assert_eq!(keys_that_run_after_deleting("nothing").await, KEYS);

    for key in KEYS {
        let mut pasted = claim(key).stored_key().unwrap().replace('\'', "''");
        if DB::NAME == "MySQL" {
            pasted = pasted.replace('\\', r"\\");
        }
        assert_eq!(keys_that_run_after_deleting(&pasted).await, [key]);
    }
    if DB::NAME == "MySQL" {
        assert_eq!(keys_that_run_after_deleting(r"CORP\1001").await, ["CORP1001"]);
    }
}

/// Number 5 is stale for one tenant, and has not reached the other.
pub(super) async fn check_positions_of_two_senders<DB>(pool: &Pool<DB>)
where
    DB: idempotent_runtime::Database,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> String: Decode<'r, DB>,
    for<'r> i64: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
{
    let claim = |sender: &str, number: i64| Claim::in_sequence("shop", "shared-7", number).unwrap().sender(sender);
    send(pool, &claim("ahead", 9)).await;
    send(pool, &claim("behind", 4)).await;

    let find_position = recipe("runbook", "A message seems lost", 1).replace("order-7", "shared-7");
    let rows = pool.fetch_all(AssertSqlSafe(find_position)).await.unwrap();
    assert_eq!(rows.len(), 2);
    for row in rows {
        let (sender, position): (String, i64) = (row.get_unchecked(1), row.get(2));
        assert_eq!(send(pool, &claim(&sender, 5)).await == Outcome::Stale, position >= 5, "{sender}");
    }
}
