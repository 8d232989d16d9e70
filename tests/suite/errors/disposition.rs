//! `Disposition::of` dead-letters only errors caused by the message, and never decides by error text.

use std::collections::BTreeMap;
use std::io;

use idempotent_runtime::Disposition::{self, DeadLetter, Retry};
use idempotent_runtime::{Claim, Error, LossCause, dead_letter, replay};
use sqlx::{AssertSqlSafe, Connection as _, Database, Executor as _};

use crate::Db;
use crate::suite::harness::wrappers::WRAPPERS;
use crate::suite::harness::{World, claim, deliver_to, record};

/// Statements that fail on every database.
const STATEMENTS: [(&str, Disposition); 9] = [
    ("INSERT INTO parents VALUES ('text')", DeadLetter), // malformed value
    ("INSERT INTO children VALUES (1, -1)", DeadLetter), // CHECK
    ("INSERT INTO parents VALUES (1)", Retry),           // unique key
    ("INSERT INTO children VALUES (2, 1)", Retry),       // foreign key
    ("INSERT INTO children (cents) VALUES (1)", Retry),  // omitted NOT NULL column
    ("INSERT INTO children SELECT max(id), 1 FROM parents WHERE id = 2", Retry), // NULL from a missing row
    ("SELECT id FROM parents, effects", Retry),          // ambiguous column
    ("INSERT INTO missing VALUES (1)", Retry),
    ("nonsense", Retry),
];

async fn world_with_tables() -> World {
    let world = World::new().await;
    world.run("CREATE TABLE parents (id integer PRIMARY KEY)").await;
    world.run("INSERT INTO parents VALUES (1)").await;
    let children = "parent integer NOT NULL, cents int CHECK (cents > 0), FOREIGN KEY (parent) REFERENCES parents (id)";
    world.run(&format!("CREATE TABLE children ({children})")).await;
    world.run(crate::ERROR_TABLES).await;
    world
}

#[tokio::test]
async fn database_errors_are_classified_in_any_wrapper() {
    let world = world_with_tables().await;
    for (statement, expected) in STATEMENTS.iter().chain(crate::ERRORS) {
        for (index, wrap) in WRAPPERS.iter().enumerate() {
            let error = world.pool.execute(AssertSqlSafe(*statement)).await.expect_err(statement);
            let text = format!("{statement}: {error:?} in wrapper {index}");
            assert_eq!(Disposition::of(&*wrap(error)), *expected, "{text}");
        }
    }
}

/// A server can report a bound value with another code than the same value in a literal.
#[tokio::test]
async fn rejected_values_are_classified_when_they_are_bound() {
    let world = world_with_tables().await;
    for &(statement, value, expected) in crate::BOUND_ERRORS {
        let insert = sqlx::query(statement).bind(value);
        let delivery = deliver_to(&world.pool, "m", async |tx| insert.execute(&mut **tx).await.map(drop));
        let error = delivery.await.expect_err(statement);
        assert!(error.as_database_error().is_some(), "{statement} with {value:?}: {error:?}");
        assert_eq!(Disposition::of(&error), expected, "{statement} with {value:?}: {error:?}");
    }
}

#[test]
fn library_errors_are_found_in_any_wrapper() {
    let consumer = "tests";
    let lost = |claim_kept, cause| Error::TransactionLost { consumer, claim_kept, cause };
    let errors: [(&dyn Fn() -> Error, Disposition); _] = [
        (&|| Error::MissingKey { consumer, part: "id".to_owned(), index: None }, DeadLetter),
        (&|| Error::InProgress { consumer }, Retry),
        (&|| Error::Expired { consumer, index: None }, DeadLetter),
        (&|| Error::FingerprintMismatch { consumer }, DeadLetter),
        (&|| lost(false, LossCause::Other), Retry),
        (&|| lost(false, LossCause::Outage), Retry),
        (&|| lost(false, LossCause::Contention), Retry),
        (&|| lost(false, LossCause::Outlived), DeadLetter),
        (&|| lost(true, LossCause::Other), DeadLetter),
        (&|| Error::CommitUnknown { consumer, source: sqlx::Error::WorkerCrashed }, Retry),
        (&|| Error::ConsumerCollision { consumer, handlers: String::new() }, Retry),
        (&|| Error::NotMigrated { source: sqlx::Error::WorkerCrashed }, Retry),
        (&|| Error::InvalidConsumer { consumer }, Retry),
        (&|| Error::NumberTooLarge { consumer }, DeadLetter),
        (&|| Error::InvalidNumber { consumer }, DeadLetter),
        (&|| Error::InvalidTimestamp { consumer }, DeadLetter),
        (&|| Error::FutureTimestamp { consumer, index: None }, DeadLetter),
        (&|| Error::BelowFirstNumber { consumer, first: 1, number: 0, index: None }, DeadLetter),
        (&|| Error::SequenceGap { consumer, expected: 1, number: 2, index: None }, Retry),
        (&|| Error::PredecessorFailed { consumer, index: 0 }, Retry),
        (&|| Error::BatchInterrupted { consumer }, DeadLetter),
        (&|| Error::NoTransaction { consumer }, Retry),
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
async fn driver_errors_are_retried() {
    let world = World::new().await;
    let decoded = sqlx::query_scalar::<Db, i64>("SELECT 'text'").fetch_one(&world.pool).await.unwrap_err();
    assert_eq!(Disposition::of(&decoded), Retry, "{decoded}");
    assert_eq!(Disposition::of(&sqlx::Error::RowNotFound), Retry);

    let gone = <Db as Database>::Connection::connect(crate::NOWHERE).await.unwrap_err();
    assert_eq!(Disposition::of(&gone), Retry, "{gone}");
    world.pool.close().await;
    let closed = world.deliver("m").await.unwrap_err();
    assert_eq!(Disposition::of(&closed), Retry, "{closed}");
}

#[test]
fn error_text_is_ignored() {
    for text in ["value too long for type", "CHECK constraint failed", "Data too long"] {
        assert_eq!(Disposition::of(anyhow::anyhow!(text).as_ref()), Retry);
    }
    let text = Claim::new("tests", "").unwrap_err().to_string();
    assert!(Error::find(anyhow::anyhow!(text).as_ref()).is_none());
}

#[test]
fn dead_letter_is_found_in_any_wrapper() {
    let errors: [fn() -> sqlx::Error; _] = [
        || dead_letter("no such plan"),
        || dead_letter(String::from("no such plan")),
        || dead_letter(io::Error::other("no such plan")),
        || dead_letter(anyhow::Error::from(sqlx::Error::RowNotFound).context("no such plan")),
        // The mark overrides a retryable source.
        || dead_letter(anyhow::Error::from(Error::InProgress { consumer: "tests" }).context("no such plan")),
    ];
    for error in errors {
        assert!(error().to_string().ends_with("no such plan"), "{}", error());
        for (index, wrap) in WRAPPERS.iter().enumerate() {
            assert_eq!(Disposition::of(&*wrap(error())), DeadLetter, "{:?} in wrapper {index}", error());
        }
    }
}

#[tokio::test]
async fn a_dead_letter_from_a_handler_rolls_back() {
    let world = World::new().await;
    for error in [dead_letter("no such plan"), sqlx::Error::Decode("no such plan".into())] {
        let delivery = deliver_to(&world.pool, "m", async |tx| {
            record(tx, "m").await?;
            Err(error)
        });
        assert_eq!(Disposition::of(&delivery.await.unwrap_err()), DeadLetter);
    }
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}

#[tokio::test]
async fn a_replay_type_that_cannot_be_serialized_is_retried() {
    let world = World::new().await;
    let tuple_keys = BTreeMap::from([((1, 2), 3)]);
    let error = replay(&world.pool, &claim("m"), async |_| Ok::<_, sqlx::Error>(tuple_keys)).await.unwrap_err();
    assert_eq!(Disposition::of(&error), Retry, "{error}");
}
