//! The spans and log events of deliveries.

use std::sync::Arc;

use idempotent_runtime::{Claim, Error, deliver, deliver_batch, deliver_each};
use tracing_subscriber::fmt::format::FmtSpan;

use crate::suite::harness::{World, claim, parents_database};

/// Runs in a process of its own, because `tracing` caches which call sites are enabled for the whole process.
#[tokio::test]
async fn each_message_has_a_span_and_each_failure_an_event() {
    let Some(pool) = parents_database().await else {
        let world = World::new().await;
        let process = world.process("suite::telemetry::spans::each_message_has_a_span_and_each_failure_an_event");
        let output = String::from_utf8(process.wait_with_output().await.unwrap().stdout).unwrap();
        return assert!(output.contains("1 passed"), "{output}");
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
    claim("plain").insert(&mut pool.begin().await.unwrap()).await.unwrap();
    claim("ordered").sequence("a", 1).insert(&mut pool.begin().await.unwrap()).await.unwrap();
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
    assert_eq!(count(&["WARN", "use `join`"]), 1, "{log}");
}

#[test]
fn an_error_chain_shows_the_cause_once() {
    let cause = || sqlx::Error::Protocol("the cause".to_owned());
    for error in [Error::NotMigrated { source: cause() }, Error::CommitUnknown { consumer: "tests", source: cause() }] {
        let text = format!("{:#}", anyhow::Error::from(error));
        assert_eq!(text.matches("the cause").count(), 1, "{text}");
    }
}
