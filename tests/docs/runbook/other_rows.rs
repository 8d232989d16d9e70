//! The runbook's statements, beside the row of another message that could be taken for the right one.

use idempotent_runtime::{Claim, Outcome, deliver};
use sqlx::{AssertSqlSafe, ColumnIndex, Decode, Executor, Pool, Row as _, Type};

use super::OLD;
use super::listings::{Ported, delete_claim};
use crate::harness::fixture::recipe;

async fn send<DB: idempotent_runtime::Database>(pool: &Pool<DB>, claim: &Claim) -> Outcome<()> {
    deliver(pool, claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap()
}

/// `delete_claim` deletes a key's own claim, and a key that is quoted by the rule for consoles finds it, and no other.
pub(super) async fn check_similar_keys<DB>(pool: &Pool<DB>)
where
    DB: Ported,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> String: Decode<'r, DB>,
    usize: ColumnIndex<DB::Row>,
{
    const KEYS: [&str; 8] =
        ["CORP1001", r"CORP\1001", r"CORP\\1001", "corp1001", "o'brien", "o''brien", r"a\'", r#""a"\"#];
    let claim = |key| Claim::new(OLD, key).unwrap().sender("stripe");
    let keys_that_run = async || {
        let mut processed = Vec::new();
        for key in KEYS {
            if send(pool, &claim(key)).await.is_processed() {
                processed.push(key);
            }
        }
        processed
    };
    let keys_found_by = async |pasted: &str| -> Vec<String> {
        let find = recipe("runbook", "A message seems lost", 0).replace("evt_123", pasted);
        let find = find.replace("SELECT ", "SELECT processed_messages.key, ");
        pool.fetch_all(AssertSqlSafe(find)).await.unwrap().iter().map(|row| row.get_unchecked(0)).collect()
    };
    assert_eq!(keys_that_run().await, KEYS);

    for key in KEYS {
        delete_claim(pool, OLD, &claim(key)).await.unwrap();
        assert_eq!(keys_that_run().await, [key]);

        let mut pasted = claim(key).stored_key().unwrap().replace('\'', "''");
        if DB::NAME == "MySQL" {
            pasted = pasted.replace('\\', r"\\");
        }
        assert_eq!(keys_found_by(&pasted).await, [key]);
    }
    if DB::NAME == "MySQL" {
        assert_eq!(keys_found_by(r"CORP\1001").await, ["CORP1001"]);
    }

    for (consumer, wrong) in [(OLD, claim("nothing")), (OLD, claim(KEYS[0]).sender("other")), ("other", claim(KEYS[0]))]
    {
        delete_claim(pool, consumer, &wrong).await.unwrap_err();
    }
    assert_eq!(keys_that_run().await, [""; 0]);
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
