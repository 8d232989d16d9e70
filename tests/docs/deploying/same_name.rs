//! A service that has a `processed_messages` of its own renames it, and keeps its rows and its history.

use std::assert_matches;

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Database, Error, Outcome, deliver, deliver_batch, migrate};
use servers::Server;
use sqlx::migrate::Migrate;
use sqlx::{AssertSqlSafe, ColumnIndex, Decode, Executor, MySql, Pool, Postgres, Row as _, Type};

use super::migrator;
use crate::harness::fixture::{app_url, grants, password};

const MIGRATIONS: [&str; 3] = [
    "CREATE TABLE wallets (cents bigint NOT NULL)",
    "CREATE TABLE processed_messages (id bigint PRIMARY KEY)",
    "ALTER TABLE processed_messages RENAME TO processed_events",
];

const OLD_SERVICE: &str = "
INSERT INTO wallets VALUES (1005);
INSERT INTO processed_messages VALUES (1);
GRANT SELECT, UPDATE ON wallets TO app;
GRANT SELECT, INSERT ON processed_messages TO app";

#[tokio::test]
async fn postgres() {
    rename_and_start_twice::<Postgres>(Server::own_postgres().await, "CREATE ROLE app LOGIN PASSWORD").await;
}

#[tokio::test]
async fn mariadb() {
    rename_and_start_twice::<MySql>(Server::own_mariadb().await, "CREATE USER app IDENTIFIED BY").await;
}

async fn rename_and_start_twice<DB: Database<Connection: Migrate>>(server: Server, create_account: &str)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> i64: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
{
    let database = server.database().await;
    let owner = Pool::<DB>::connect(database.url()).await.unwrap();
    let run = async |sql: &str| owner.execute(AssertSqlSafe(sql)).await.map(drop).expect(sql);
    let connect_app = async || Pool::<DB>::connect(&app_url(database.url())).await.unwrap();
    let claim = |id: i64| Claim::new("wallets.credit", id);

    migrator(&MIGRATIONS[..2]).run(&owner).await.unwrap();
    run(&format!("{create_account} '{}'", password(database.url()))).await;
    run(OLD_SERVICE).await;
    let error = migrate(&owner).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");

    // The rename comes before `migrate`.
    let migrator = migrator(&MIGRATIONS);
    migrator.run(&owner).await.unwrap();
    migrate(&owner).await.unwrap();

    run(&grants()).await;
    let app = connect_app().await;
    let select_ids = "SELECT id FROM processed_events";
    if DB::NAME == "MySQL" {
        assert!(app.execute(select_ids).await.is_err(), "the rights stay with the old name");
        run("GRANT SELECT, INSERT ON processed_events TO app").await;
    }

    // The import.
    let rows = app.fetch_all(select_ids).await.unwrap();
    let claims = rows.iter().map(|row| claim(row.get(0)));
    deliver_batch(&app, claims, async |_, _| Ok::<_, sqlx::Error>(())).await.unwrap();

    for (new_message, balance) in [(2, 1010), (3, 1015)] {
        migrator.run(&owner).await.unwrap();
        let app = connect_app().await;
        migrate(&app).await.unwrap();
        let credit = async |id: i64| {
            let update = "UPDATE wallets SET cents = cents + 5";
            deliver(&app, &claim(id).unwrap(), async |tx| tx.execute(update).await.map(drop)).await.unwrap()
        };

        assert_eq!(credit(1).await, Outcome::Duplicate);
        let outcomes = join_all((1..=new_message).cycle().take(24).map(credit)).await;
        assert_eq!(outcomes.iter().filter(|outcome| outcome.is_processed()).count(), 1);
        assert_eq!(app.fetch_one("SELECT cents FROM wallets").await.unwrap().get::<i64, _>(0), balance);
    }

    // Why "Accounts" has the owner run it.
    assert!(migrator.run(&app).await.is_err(), "the migrator needs DDL rights, even with nothing to apply");
}
