//! The `REVOKE` for roles that get rights on new tables through default privileges, as they can on Supabase.

use std::time::Duration;

use idempotent_runtime::{Claim, Outcome, Ties, migrate, replay};
use sqlx::{AssertSqlSafe, Executor as _};

use crate::harness::fixture::{Fixture, grants, recipe};

const ROLES: [&str; 2] = ["anon", "authenticated"];

/// Runs a statement as `role`, and rolls it back. Returns the number of rows that it read or changed.
async fn run_as(db: &Fixture, role: &str, statement: &str) -> sqlx::Result<u64> {
    let mut tx = db.owner.begin().await?;
    tx.execute(AssertSqlSafe(format!("SET LOCAL ROLE {role}"))).await?;
    Ok(tx.execute(AssertSqlSafe(statement)).await?.rows_affected())
}

async fn pay(db: &Fixture, number: i64, response: &str) -> Outcome<String> {
    let claim = Claim::new("api.pay", number).unwrap().sender("client").retention(Duration::from_hours(24));
    let claim = claim.sequence("account", number).ties(Ties::Skip);
    replay(&db.app, &claim, async |_| Ok::<_, sqlx::Error>(response.to_owned())).await.unwrap()
}

#[tokio::test]
async fn the_revoke_closes_both_tables_and_the_service_still_works() {
    let db = Fixture::new().await;
    db.execute(
        "DROP TABLE processed_messages, processed_messages_positions;
         CREATE ROLE anon;
         CREATE ROLE authenticated;
         ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO anon, authenticated",
    )
    .await;
    migrate(&db.owner).await.unwrap();
    db.execute(&grants()).await;
    assert!(pay(&db, 1, "secret").await.is_processed());

    let statements = [
        (r#"SELECT FROM processed_messages WHERE value = '"secret"'"#, 1),
        (
            "INSERT INTO processed_messages (consumer, sender, key, expires_at, token) VALUES ('a', '', 'b', now(), 0)",
            1,
        ),
        ("UPDATE processed_messages SET value = NULL", 1),
        ("DELETE FROM processed_messages", 1),
        ("TRUNCATE processed_messages", 0),
        ("SELECT FROM processed_messages_positions WHERE consumer <> ''", 1),
        ("INSERT INTO processed_messages_positions VALUES ('a', '', 'b', 1, now(), 0)", 1),
        ("UPDATE processed_messages_positions SET number = 0 WHERE consumer <> ''", 1),
        ("DELETE FROM processed_messages_positions WHERE consumer <> ''", 1),
        ("TRUNCATE processed_messages_positions", 0),
    ];
    for role in ROLES {
        for (statement, rows) in statements {
            assert_eq!(run_as(&db, role, statement).await.expect(statement), rows, "{role}: {statement}");
        }
    }

    db.execute(&recipe("deploying", "Accounts", 1)).await;

    // A later start gives no rights back.
    migrate(&db.owner).await.unwrap();
    for role in ROLES {
        for (statement, _) in statements {
            let error = run_as(&db, role, statement).await.expect_err(statement);
            assert_eq!(error.as_database_error().unwrap().code().unwrap(), "42501", "{role}: {statement}");
        }
    }

    migrate(&db.app).await.unwrap();
    assert_eq!(pay(&db, 1, "other").await, Outcome::Replayed("secret".to_owned()));
    assert_eq!(pay(&db, 2, "next").await, Outcome::Processed("next".to_owned()));
    db.purge_after_days(8).await;
    assert_eq!(db.count("processed_messages").await, 0);
}
