//! The server fails each request of a `join` in turn. A caller that obeys "After the call" in the guide loses nothing.

use std::assert_matches;

use idempotent_runtime::{Claim, Error, Outcome, is_transient, join};
use servers::Proxy;
use sqlx::PgPool;

use crate::suite::harness::{Tx, World, claim, record};

const QUERY_CANCELED: &str = "57014";
const OUT_OF_MEMORY: &str = "53200";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Message {
    New,
    Duplicate,
    Gap,
    FailingBody,
}

impl Message {
    fn claim(self) -> Claim {
        match self {
            Self::New | Self::FailingBody => claim("new"),
            Self::Duplicate => claim("old").fingerprint("content"),
            Self::Gap => claim("new").sequence("entity", 2).consecutive_from(1),
        }
    }
}

#[tokio::test]
async fn a_commit_that_succeeds_stores_the_callers_row() {
    let world = World::new().await;
    for message in [Message::New, Message::Duplicate, Message::Gap, Message::FailingBody] {
        for code in [QUERY_CANCELED, OUT_OF_MEMORY] {
            let mut case = Case { message, code, request: 0 };
            while let Some(result) = case.run(&world).await {
                case.check(&world, &result).await;
                case.request += 1;
            }
            // At least the savepoint, the claim, and the end of the savepoint.
            assert!(case.request >= 3, "{case:?}");
        }
    }
}

#[tokio::test]
async fn a_failed_savepoint_is_transient_if_its_cause_is() {
    let world = World::new().await;
    for (code, expected) in [(QUERY_CANCELED, true), (OUT_OF_MEMORY, false)] {
        let error = Case { message: Message::New, code, request: 0 }.run(&world).await.unwrap().unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
        assert_eq!(is_transient(&error), expected, "{error}");
    }
}

#[derive(Debug)]
struct Case {
    message: Message,
    code: &'static str,
    /// The number of the request that fails.
    request: usize,
}

impl Case {
    /// Writes a row, calls `join`, and commits if the guide allows it. Returns `None` if the call has no such request.
    async fn run(&self, world: &World) -> Option<sqlx::Result<Outcome<()>>> {
        world.run("DELETE FROM processed_messages; DELETE FROM effects").await;
        world.run("DROP SEQUENCE IF EXISTS faults; CREATE SEQUENCE faults").await;
        world.deliver("old").await.unwrap();
        let proxy = Proxy::start(world.database.url()).await;
        let pool = PgPool::connect(proxy.url()).await.unwrap();

        let mut tx = pool.begin().await.unwrap();
        record(&mut tx, "caller").await.unwrap();
        let body = async |tx: &mut Tx<'_>| {
            record(tx, "body").await?;
            if self.message == Message::FailingBody { Err(sqlx::Error::RowNotFound) } else { Ok(()) }
        };
        let fail = async |request: &mut Vec<u8>| *request = failing_request(self.code);
        let result = proxy.intercept(self.request, fail, join(&mut tx, &self.message.claim(), body)).await?;
        if may_commit(&result) {
            tx.commit().await.unwrap();
        }
        Some(result)
    }

    async fn check(&self, world: &World, result: &sqlx::Result<Outcome<()>>) {
        let is_processed = matches!(result, Ok(Outcome::Processed(())));
        for (rows, expected) in [
            ("faults WHERE is_called", true),
            ("effects WHERE id = 'caller'", may_commit(result)),
            ("effects WHERE id = 'body'", is_processed),
            ("processed_messages WHERE key = 'new'", is_processed),
        ] {
            let count = world.number(&format!("SELECT count(*) FROM {rows}")).await;
            assert_eq!(count, i64::from(expected), "{rows}: {self:?} gave {result:?}");
        }
    }
}

fn may_commit(result: &sqlx::Result<Outcome<()>>) -> bool {
    let error = result.as_ref().err().and_then(|error| Error::find(error));
    !matches!(error, Some(Error::TransactionLost { .. } | Error::NoTransaction { .. } | Error::CommitUnknown { .. }))
}

/// Encodes a query that fails with `code`. It first advances the sequence `faults`, which no rollback undoes.
fn failing_request(code: &str) -> Vec<u8> {
    let sql = format!("DO $$ BEGIN PERFORM nextval('faults'); RAISE USING ERRCODE = '{code}'; END $$\0");
    let length = u32::try_from(size_of::<u32>() + sql.len()).unwrap();
    [b"Q", &length.to_be_bytes()[..], sql.as_bytes()].concat()
}
