//! `is_transient` and `http_status` tell errors that pass by themselves from those that do not, in any wrapper.

use std::assert_matches;
use std::error::Error as StdError;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use idempotent_runtime::{Claim, Error, LossCause, dead_letter, deliver, http_status, is_transient, join, replay};
use sqlx::Executor as _;
use sqlx::pool::PoolOptions;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use crate::Db;
use crate::suite::harness::wrappers::{assert_classified, failure_of};
use crate::suite::harness::{World, claim, claim_in, deliver_to, record};

#[tokio::test]
async fn constraint_violations_and_bad_statements_are_not_transient() {
    let world = World::new().await;
    world.run("CREATE TABLE accounts (id integer PRIMARY KEY)").await;
    world.run("INSERT INTO accounts VALUES (1)").await;
    let orders =
        "account integer NOT NULL, cents int CHECK (cents > 0), FOREIGN KEY (account) REFERENCES accounts (id)";
    world.run(&format!("CREATE TABLE orders ({orders})")).await;
    for (statement, status) in [
        ("INSERT INTO orders VALUES (1, -1)", 400),
        ("INSERT INTO accounts VALUES ('text')", 400),
        ("INSERT INTO orders VALUES (2, 1)", 500),
        ("INSERT INTO accounts VALUES (1)", 500),
        ("INSERT INTO orders VALUES (NULL, 1)", 500),
        ("SELECT * FROM deadlock_detected_database_is_locked", 500),
        ("nonsense", 500),
    ] {
        assert_classified(false, status, async || failure_of(&world.pool, statement).await).await;
    }
}

#[tokio::test]
async fn a_lock_timeout_is_transient() {
    let world = World::new().await;
    world.run("CREATE TABLE accounts (id integer PRIMARY KEY, cents int)").await;
    world.run("INSERT INTO accounts VALUES (1, 0)").await;
    let mut holder = world.pool.begin().await.unwrap();
    holder.execute("UPDATE accounts SET cents = 1 WHERE id = 1").await.unwrap();
    assert_classified(true, 503, async || world.pool.execute(crate::LOCK_ACCOUNTS_AT_ONCE).await.unwrap_err()).await;
}

#[tokio::test]
async fn a_read_only_database_is_transient() {
    let world = World::new().await;
    let mut connection = world.pool.acquire().await.unwrap().detach();
    connection.execute(crate::READ_ONLY).await.unwrap();
    assert_classified(true, 503, async || connection.execute("INSERT INTO effects VALUES ('m')").await.unwrap_err())
        .await;
}

#[tokio::test]
async fn a_pool_timeout_is_transient() {
    let world = World::new().await;
    let options = PoolOptions::<Db>::new().acquire_timeout(Duration::ZERO);
    let pool = options.connect_lazy(world.database.url()).unwrap();
    let timed_out = async || deliver_to(&pool, "m", async |_| Ok(())).await.unwrap_err();

    assert_classified(true, 503, timed_out).await;
    assert!(is_transient(&Arc::new(timed_out().await)));
    assert!(!is_transient(anyhow::anyhow!("no pool timed out while waiting for an open connection").as_ref()));
}

#[tokio::test]
async fn failed_requests_get_their_status() {
    let world = World::new().await;
    let request = async |claim: Claim| deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await;
    request(claim("paid").fingerprint("500")).await.unwrap();
    assert_classified(false, 422, async || request(claim("paid").fingerprint("900")).await.unwrap_err()).await;
    assert_classified(false, 400, async || Claim::new("tests", " ").unwrap_err()).await;

    let third = || Claim::in_sequence("tests", "order", 3).unwrap().consecutive_from(1);
    assert_classified(false, 409, async || request(third()).await.unwrap_err()).await;

    let large = async |_: &mut sqlx::Transaction<'_, Db>| Ok::<_, sqlx::Error>("x".repeat(1 << 20));
    assert_classified(false, 500, async || replay(&world.pool, &claim("large"), large).await.unwrap_err()).await;

    let mut first = world.pool.begin().await.unwrap();
    claim_in(&mut first, &claim("running")).await.unwrap();
    assert_classified(true, 409, async || request(claim("running").wait(Duration::ZERO)).await.unwrap_err()).await;
}

#[tokio::test]
async fn a_delivery_in_progress_has_the_code_of_contention() {
    let world = World::new().await;
    let mut first = world.pool.begin().await.unwrap();
    join(&mut first, &claim("m"), async |tx| record(tx, "m").await).await.unwrap();
    let error = deliver(&world.pool, &claim("m").wait(Duration::ZERO), async |tx| record(tx, "m").await).await;
    let error = error.unwrap_err().into_database_error().unwrap();
    let code = if <Db as sqlx::Database>::NAME == "SQLite" { "5" } else { "40001" };
    assert_eq!(error.code().as_deref(), Some(code));
    assert_matches!(*error.downcast(), Error::InProgress { .. });
}

#[tokio::test]
async fn every_library_error_has_a_status() {
    let (consumer, index) = ("tests", None);
    let lost_connection = || sqlx::Error::Io(io::ErrorKind::ConnectionReset.into());
    let lost = |claim_kept, cause| Error::TransactionLost { consumer, claim_kept, cause };
    let errors: [(&dyn Fn() -> Error, bool, u16); _] = [
        (&|| Error::InProgress { consumer }, true, 409),
        (&|| Error::SequenceGap { consumer, expected: 1, number: 2, index }, false, 409),
        (&|| Error::FingerprintMismatch { consumer }, false, 422),
        (&|| Error::CommitUnknown { consumer, source: sqlx::Error::Protocol(String::new()) }, true, 503),
        (&|| Error::MissingKey { consumer, part: "id".to_owned(), index }, false, 400),
        (&|| Error::Expired { consumer, index }, false, 400),
        (&|| Error::FutureTimestamp { consumer, index }, false, 400),
        (&|| Error::InvalidTimestamp { consumer }, false, 400),
        (&|| Error::InvalidNumber { consumer }, false, 400),
        (&|| Error::NumberTooLarge { consumer }, false, 400),
        (&|| Error::BelowFirstNumber { consumer, first: 1, number: 0, index }, false, 400),
        (&|| lost(true, LossCause::Other), false, 500),
        (&|| lost(false, LossCause::Other), false, 500),
        (&|| lost(false, LossCause::Outlived), false, 500),
        (&|| lost(false, LossCause::Outage), true, 503),
        (&|| lost(false, LossCause::Contention), true, 503),
        (&|| Error::BatchInterrupted { consumer }, false, 500),
        (&|| Error::ValueTooLarge { bytes: 5_000_000 }, false, 500),
        (&|| Error::PredecessorFailed { consumer, index: 0 }, false, 500),
        (&|| Error::NoTransaction { consumer }, false, 500),
        (&|| Error::NotMigrated { source: lost_connection() }, false, 500),
        (&|| Error::ConsumerCollision { consumer, handlers: String::new() }, false, 500),
        (&|| Error::InvalidConsumer { consumer }, false, 500),
    ];
    for (error, transient, status) in errors {
        assert_classified(transient, status, async || error().into()).await;
        assert_eq!((is_transient(&error()), http_status(&error())), (transient, status), "{:?} alone", error());
    }
}

#[tokio::test]
async fn the_dead_letter_mark_overrides_its_source() {
    assert_classified(false, 400, async || dead_letter("no such account")).await;
    assert_classified(false, 400, async || dead_letter(io::Error::from(io::ErrorKind::UnexpectedEof))).await;
    let in_progress = || anyhow::Error::from(Error::InProgress { consumer: "tests" }).context("giving up");
    assert_classified(false, 400, async || dead_letter(in_progress())).await;
}

#[tokio::test]
async fn unknown_errors_are_not_transient() {
    assert_classified(false, 500, async || sqlx::Error::RowNotFound).await;
    assert_classified(false, 500, async || sqlx::Error::PoolClosed).await;
    let truncated = sqlx::Error::ColumnDecode {
        index: "0".to_owned(),
        source: io::Error::from(io::ErrorKind::UnexpectedEof).into(),
    };
    let errors: [Box<dyn StdError>; _] =
        [truncated.into(), io::Error::from(io::ErrorKind::NotFound).into(), "connection reset by peer".into()];
    for error in errors {
        assert_eq!((is_transient(&*error), http_status(&*error)), (false, 500), "{error:?}");
    }
}

#[tokio::test]
async fn a_tokio_timeout_is_transient() {
    #[derive(Debug, thiserror::Error)]
    enum ChargeError {
        #[error("the provider is slow")]
        Source(#[source] Elapsed),
        #[error(transparent)]
        Transparent(Elapsed),
    }

    let elapsed = async || timeout(Duration::ZERO, pending::<()>()).await.unwrap_err();
    let errors: [Box<dyn StdError>; _] = [
        elapsed().await.into(),
        ChargeError::Source(elapsed().await).into(),
        ChargeError::Transparent(elapsed().await).into(),
        anyhow::Error::from(elapsed().await).into(),
        anyhow::Error::from(elapsed().await).context("charging the order").into(),
        io::Error::other(elapsed().await).into(),
    ];
    for error in errors {
        assert_eq!((is_transient(&*error), http_status(&*error)), (true, 503), "{error:?}");
    }
    assert_classified(false, 400, async || dead_letter(elapsed().await)).await;
}

/// With rustls, sqlx reports every failed handshake as invalid data. With native TLS it uses `Tls`.
#[tokio::test]
async fn a_rejected_certificate_is_not_transient() {
    let text = "invalid peer certificate: UnknownIssuer";
    assert_classified(false, 500, async || io::Error::new(io::ErrorKind::InvalidData, text).into()).await;
    assert_classified(false, 500, async || sqlx::Error::Tls(text.into())).await;
    assert!(is_transient(&sqlx::Error::Io(io::Error::other("failed to lookup address information"))));
}
