//! The spans and log events of deliveries.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};

use idempotent_runtime::{Claim, Error, deliver, deliver_each};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id};
use tracing_subscriber::Registry;
use tracing_subscriber::fmt::format::FmtSpan;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::{World, claim, parents_database};

async fn assert_passes_alone(test: &str) {
    let world = World::new().await;
    let output = String::from_utf8(world.process(test).wait_with_output().await.unwrap().stdout).unwrap();
    assert!(output.contains("1 passed"), "{output}");
}

/// Runs in a process of its own, because `tracing` caches which call sites are enabled for the whole process.
#[tokio::test]
async fn each_message_has_a_span_and_each_failure_an_event() {
    let Some(pool) = parents_database().await else {
        return assert_passes_alone("suite::telemetry::spans::each_message_has_a_span_and_each_failure_an_event").await;
    };
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_span_events(FmtSpan::CLOSE);
    subscriber.with_writer(Arc::new(log.reopen().unwrap())).init();

    let handle = |succeeds: bool| {
        tracing::info!("in the handler");
        if succeeds { Ok(()) } else { Err(sqlx::Error::RowNotFound) }
    };
    for succeeds in [false, true, true] {
        let _ = deliver(&pool, &claim("a\nb").sender("stripe"), async |_| handle(succeeds)).await;
    }
    let claims = ["first", "second"].map(|key| Claim::new("tests", key));
    deliver_batch(&pool, claims, async |_, index| handle(index == 1)).await.unwrap();
    for _ in 0..2 {
        let messages = ["second", "third", "fourth"].map(|key| (claim(key), ())).into();
        deliver_each(&pool, messages, async |_, _| handle(true)).await.unwrap();
    }
    pool.close().await;
    deliver_batch(&pool, [Ok(claim("too late"))], async |_, _| handle(true)).await.unwrap_err();

    let log = std::fs::read_to_string(log.path()).unwrap();
    let count = |words: &[&str]| log.lines().filter(|line| words.iter().all(|word| line.contains(word))).count();
    let span = r#"idempotent.process{consumer="tests" sender="stripe" key="a%0Ab""#;
    for outcome in ["failed", "processed", "duplicate"] {
        assert_eq!(count(&[span, &format!("outcome={outcome:?}"), " close "]), 1, "{outcome}: {log}");
    }
    assert_eq!(count(&[span, "messaging.message.id", "in the handler"]), 2, "{log}");
    assert_eq!(count(&[span, "WARN", "delivery failed"]), 1, "{log}");
    assert_eq!(count(&["message_count=2", "first", "delivery failed"]), 1, "{log}");
    assert_eq!(count(&["message_count=2", "second", "processed", " close "]), 1, "{log}");
    for outcome in ["processed", "duplicate"] {
        assert_eq!(count(&["message_count=3", &format!("outcome={outcome:?}"), " close "]), 1, "{outcome}: {log}");
    }
    assert_eq!(count(&[r#"message.id="too%20late" outcome="failed""#, " close "]), 1, "{log}");
}

/// Collects each `messaging.batch.message_count` that a span records as a signed integer.
#[derive(Clone, Default)]
struct SignedCounts(Arc<Mutex<Vec<i64>>>);

impl Layer<Registry> for SignedCounts {
    fn on_new_span(&self, attributes: &Attributes<'_>, _: &Id, _: Context<'_, Registry>) {
        attributes.record(&mut self.clone());
    }
}

impl Visit for SignedCounts {
    fn record_i64(&mut self, field: &Field, value: i64) {
        if field.name() == "messaging.batch.message_count" {
            self.0.lock().unwrap().push(value);
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn Debug) {}
}

/// Runs in a process of its own, like the test above.
#[tokio::test]
async fn the_count_of_a_batch_is_a_signed_integer() {
    let Some(pool) = parents_database().await else {
        return assert_passes_alone("suite::telemetry::spans::the_count_of_a_batch_is_a_signed_integer").await;
    };
    let counts = SignedCounts::default();
    tracing_subscriber::registry().with(counts.clone()).init();

    let claims = ["a", "b"].map(|key| Claim::new("tests", key));
    deliver_batch(&pool, claims, async |_, _| Ok::<_, sqlx::Error>(())).await.unwrap();
    let messages = ["c", "d", "e"].map(|key| (claim(key), ())).into();
    deliver_each(&pool, messages, async |_, _| Ok::<_, sqlx::Error>(())).await.unwrap();
    assert_eq!(*counts.0.lock().unwrap(), [2, 3]);
}

#[test]
fn a_returned_error_shows_its_cause_once() {
    let cause = || sqlx::Error::Protocol("the cause".to_owned());
    for error in [Error::NotMigrated { source: cause() }, Error::CommitUnknown { consumer: "tests", source: cause() }] {
        let text = sqlx::Error::from(error).to_string();
        assert_eq!(text.matches("the cause").count(), 1, "{text}");
    }
}
