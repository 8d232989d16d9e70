//! Accounts without DDL rights.

use idempotent_runtime::{Outcome, migrate};
use servers::log;
use sqlx::{MySql, Pool, Postgres};
use url::Url;

use crate::golden::format2::plain;
use crate::harness::{Engine, TestDb, assert_fixture_is_effective, assert_not_migrated};

/// Connects with a new account that may only read and write the rows of the two tables.
pub(crate) async fn restricted<DB: Engine>(db: &TestDb<DB>) -> Pool<DB> {
    let name = format!("service_{:x}", fastrand::u64(..));
    let mut url = Url::parse(db.database.url()).unwrap();
    url.set_username(&name).unwrap();
    let account = if DB::NAME == "MySQL" {
        // MySQL accepts a password only over TLS or with RSA.
        url.set_password(None).unwrap();
        db.run(&format!("CREATE USER {name}@'127.0.0.1'")).await;
        format!("{name}@'127.0.0.1'")
    } else {
        url.set_password(Some(&name)).unwrap();
        db.run(&format!("CREATE USER {name} PASSWORD '{name}'; REVOKE CREATE ON SCHEMA public FROM PUBLIC")).await;
        name
    };
    for table in ["processed_messages", "processed_messages_positions"] {
        db.run(&format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {account}")).await;
    }
    Pool::connect(url.as_str()).await.unwrap()
}

#[tokio::test]
async fn a_restricted_account_starts_on_format_2() {
    async fn check<DB: Engine>() {
        let db = TestDb::<DB>::load("format2").await;
        let pool = restricted(&db).await;
        migrate(&pool).await.unwrap();
        assert_fixture_is_effective(&pool).await;

        log::start();
        db.run(DB::DROP_EXPIRY_INDEX).await;
        migrate(&pool).await.unwrap();
        assert_eq!(plain(&pool, "new").await.unwrap(), Outcome::Processed(()));
        assert!(log::has_line(&["WARN", "cannot create the index", "table's owner"]));
    }
    check::<Postgres>().await;
    check::<MySql>().await;
}

#[tokio::test]
async fn a_restricted_account_starts_once_the_owner_has_upgraded_format_1() {
    async fn check<DB: Engine>() {
        let db = TestDb::<DB>::load("format1").await;
        let pool = restricted(&db).await;
        assert_not_migrated(&migrate(&pool).await.unwrap_err(), "an account that may alter them");
        migrate(&db.pool).await.unwrap();
        migrate(&pool).await.unwrap();
        assert_fixture_is_effective(&pool).await;
    }
    check::<Postgres>().await;
    check::<MySql>().await;
}
