//! G9: failures are told apart by SQLSTATE or error number, never by message text.

use std::error::Error as StdError;
use std::io;

use idempotent_runtime::Disposition::{self, DeadLetter, Retry};
use idempotent_runtime::{Claim, Error};
use sqlx::{AssertSqlSafe, Connection as _, Database, Executor as _};

use crate::Db;
use crate::suite::harness::World;

/// An application's error.
#[derive(Debug, thiserror::Error)]
enum Own {
    #[error("the delivery failed")]
    Source(#[from] sqlx::Error),
    #[error(transparent)]
    Transparent(sqlx::Error),
    #[error(transparent)]
    Boxed(Box<dyn StdError + Send + Sync>),
}

/// What applications wrap errors in.
const WRAPPERS: [fn(sqlx::Error) -> Box<dyn StdError>; 8] = [
    |error| error.into(),
    |error| Own::from(error).into(),
    |error| Own::Transparent(error).into(),
    |error| Own::Boxed(Own::Transparent(error).into()).into(),
    |error| Box::new(Box::new(error)),
    |error| anyhow::Error::from(error).into(),
    |error| anyhow::Error::from(Own::Transparent(error)).context("granting credit").into(),
    |error| io::Error::other(error).into(),
];

/// What all databases say alike, after the tables of the test.
const STATEMENTS: [(&str, Disposition); 7] = [
    ("INSERT INTO parents VALUES (1)", DeadLetter),        // is there already
    ("INSERT INTO parents VALUES ('text')", DeadLetter),   // of another type
    ("INSERT INTO children VALUES (NULL, 1)", DeadLetter), // is missing
    ("INSERT INTO children VALUES (1, -1)", DeadLetter),   // is refused by a CHECK
    ("INSERT INTO children VALUES (2, 1)", Retry),         // the parent may be late
    ("INSERT INTO missing VALUES (1)", Retry),
    ("nonsense", Retry),
];

#[tokio::test]
async fn errors_of_the_database_are_told_apart_in_any_wrapper() {
    let world = World::new().await;
    world.run("CREATE TABLE parents (id integer PRIMARY KEY)").await;
    world.run("INSERT INTO parents VALUES (1)").await;
    let children = "parent integer NOT NULL, cents int CHECK (cents > 0), FOREIGN KEY (parent) REFERENCES parents (id)";
    world.run(&format!("CREATE TABLE children ({children})")).await;
    for (statement, expected) in STATEMENTS.iter().chain(crate::ERRORS) {
        for (index, wrap) in WRAPPERS.iter().enumerate() {
            let error = world.pool.execute(AssertSqlSafe(*statement)).await.expect_err(statement);
            let text = format!("{statement}: {error:?} in wrapper {index}");
            assert_eq!(Disposition::of(&*wrap(error)), *expected, "{text}");
        }
    }
}

#[test]
fn errors_of_this_library_are_found_in_any_wrapper() {
    let consumer = "tests";
    let lost = |claim_kept| Error::TransactionLost { consumer, claim_kept };
    let errors: [(&dyn Fn() -> Error, Disposition); 12] = [
        (&|| Error::MissingKey { consumer, part: "id".to_owned(), index: None }, DeadLetter),
        (&|| Error::InProgress { consumer }, Retry),
        (&|| Error::Expired { consumer, index: None }, DeadLetter),
        (&|| Error::FingerprintMismatch { consumer }, DeadLetter),
        (&|| lost(false), Retry),
        (&|| lost(true), DeadLetter),
        (&|| Error::CommitUnknown { consumer, source: sqlx::Error::WorkerCrashed }, Retry),
        (&|| Error::ConsumerCollision { consumer, handlers: String::new() }, Retry),
        (&|| Error::NotMigrated { source: sqlx::Error::WorkerCrashed }, Retry),
        (&|| Error::InvalidConsumer { consumer }, Retry),
        (&|| Error::NumberTooLarge { consumer }, DeadLetter),
        (&|| Error::ValueTooLarge { bytes: 5_000_000 }, DeadLetter),
    ];
    for (error, expected) in errors {
        for (index, wrap) in WRAPPERS.iter().enumerate() {
            let wrapped = wrap(error().into());
            let found = Error::find(&*wrapped).map(ToString::to_string);
            assert_eq!(found, Some(error().to_string()), "wrapper {index}");
            assert_eq!(Disposition::of(&*wrapped), expected, "{:?} in wrapper {index}", error());
        }
        assert_eq!(Disposition::of(&error()), expected, "{:?} alone", error());
    }
}

#[tokio::test]
async fn errors_of_the_client_are_told_apart() {
    let world = World::new().await;
    let decoded = sqlx::query_scalar::<Db, i64>("SELECT 'text'").fetch_one(&world.pool).await.unwrap_err();
    assert_eq!(Disposition::of(&decoded), DeadLetter, "{decoded}");
    assert_eq!(Disposition::of(&sqlx::Error::RowNotFound), Retry);

    let gone = <Db as Database>::Connection::connect(crate::NOWHERE).await.unwrap_err();
    assert_eq!(Disposition::of(&gone), Retry, "{gone}");
    world.pool.close().await;
    let closed = world.deliver("m").await.unwrap_err();
    assert_eq!(Disposition::of(&closed), Retry, "{closed}");
}

#[test]
fn text_decides_nothing() {
    for text in ["duplicate key value violates unique constraint", "UNIQUE constraint failed", "Duplicate entry"] {
        assert_eq!(Disposition::of(anyhow::anyhow!(text).as_ref()), Retry);
    }
    let refused = Claim::new("tests", "").unwrap_err().to_string();
    assert!(Error::find(anyhow::anyhow!(refused).as_ref()).is_none());
}
