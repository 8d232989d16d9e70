//! A topic that is deleted and created again, so that new records reuse the old offsets.

use servers::{Service, psql};

use crate::ledger::ENTRIES;
use crate::setup::{DEAD_LETTERS, Setup};

const REPORT: &str = "`credits` was deleted and created again";

/// What the consumer does while the topic is replaced.
#[derive(Clone, Copy)]
enum State {
    Stopped,
    Paused,
    Running,
    /// It runs, and the new topic is only created once it has reported the old one missing.
    Waiting,
}

/// Runs the repair that the consumer printed last, and returns its errors.
fn repair(setup: &Setup, consumer: &Service) -> String {
    let log = consumer.log();
    let rest = log.rsplit_once("from its beginning:\n").unwrap().1;
    psql(setup.database.server.url(), rest.split_inclusive("COMMIT;").next().unwrap())
}

/// Fills partition 0 with `length` records, of which the first is malformed. Returns the amounts of the others.
async fn fill(setup: &Setup, generation: i32, length: i64) -> Vec<i64> {
    let amounts: Vec<_> = (1..length).map(|offset| i64::from(generation) * 100 + offset).collect();
    setup.publish(0, &format!("malformed {generation}")).await;
    setup.publish_amounts(0, amounts.clone()).await;
    amounts
}

async fn check_recreation(state: State) {
    let mut setup = Setup::on_kafka().await;
    let mut consumer = setup.start_consumer_with_ledger().await;
    let mut expected = fill(&setup, 0, 2).await;
    setup.wait_for_position(0, 1).await;

    // The new log is longer than the one before it, then as long, then shorter.
    for (generation, length) in [(1, 4), (2, 4), (3, 2)] {
        let entries = setup.database.number(ENTRIES).await;
        let (reports, outages) = (consumer.count(REPORT), consumer.count("Kafka is unavailable"));
        match state {
            State::Stopped => consumer.terminate().await,
            State::Paused => consumer.signal("STOP").await,
            State::Running | State::Waiting => {}
        }
        setup.cluster.delete_topic().await;
        if let State::Waiting = state {
            consumer.wait_for("Kafka is unavailable", outages + 1).await;
        }
        setup.cluster.create_topic(&[]).await;
        setup.producer = setup.cluster.producer_config().create().unwrap();
        expected.extend(fill(&setup, generation, length).await);
        // This partition has never had a position.
        setup.publish_amounts(generation, [1]).await;
        match state {
            State::Stopped => consumer.start(),
            State::Paused => consumer.signal("CONT").await,
            State::Running | State::Waiting => {}
        }
        assert!(!consumer.wait().await.success());
        assert_eq!(consumer.count(REPORT), reports + 1);
        assert_eq!(setup.database.number(ENTRIES).await, entries);

        assert_eq!(repair(&setup, &consumer), "");
        consumer.start();
        setup.wait_for_position(0, (length - 1).try_into().unwrap()).await;
        setup.wait_for_position(generation, 0).await;
        assert_eq!(setup.amounts(0).await, expected);
        assert_eq!(setup.amounts(generation).await, [1]);
        let new_letters = format!("{DEAD_LETTERS} WHERE payload = 'malformed {generation}'");
        assert_eq!(setup.database.number(&new_letters).await, 1);
    }
}

#[tokio::test]
#[ignore = "needs Apache Kafka: run `tests/engines kafka`"]
async fn a_stopped_consumer_reports_it_and_the_repair_skips_nothing() {
    check_recreation(State::Stopped).await;
}

#[tokio::test]
#[ignore = "needs Apache Kafka: run `tests/engines kafka`"]
async fn a_paused_consumer_reports_it_and_the_repair_skips_nothing() {
    check_recreation(State::Paused).await;
}

#[tokio::test]
#[ignore = "needs Apache Kafka: run `tests/engines kafka`"]
async fn a_running_consumer_reports_it_and_the_repair_skips_nothing() {
    check_recreation(State::Running).await;
}

#[tokio::test]
#[ignore = "needs Apache Kafka: run `tests/engines kafka`"]
async fn a_waiting_consumer_reports_it_and_the_repair_skips_nothing() {
    check_recreation(State::Waiting).await;
}

/// This runs on the mock too, so every update of librdkafka is checked for the log line that reveals a topic's id.
#[tokio::test]
async fn a_restart_does_not_replace_the_repair_and_the_repair_runs_only_once() {
    let setup = Setup::new().await;
    let mut consumer = setup.start_consumer_with_ledger().await;
    fill(&setup, 0, 2).await;
    setup.wait_for_position(0, 1).await;
    consumer.terminate().await;

    let setup = setup.with_new_topic().await;
    fill(&setup, 1, 3).await;
    let mut consumer = setup.start_consumer("1").await;
    assert!(!consumer.wait().await.success());
    consumer.start();
    assert!(!consumer.wait().await.success());
    assert_eq!(consumer.count(REPORT), 2);

    assert_eq!(repair(&setup, &consumer), "");
    consumer.start();
    setup.wait_for_position(0, 2).await;
    assert_eq!(setup.amounts(0).await, [1, 101, 102]);

    consumer.terminate().await;
    assert!(repair(&setup, &consumer).contains("already exists"));
    consumer.start();
    setup.publish_amounts(0, [103]).await;
    setup.wait_for_position(0, 3).await;
    assert_eq!(setup.amounts(0).await, [1, 101, 102, 103]);
    let log = consumer.log();
    let archive = log.split_whitespace().find(|word| word.starts_with("\"dead_letters_")).unwrap();
    assert_eq!(
        setup.database.number(&format!("SELECT count(*) FROM {archive} WHERE payload = 'malformed 0'")).await,
        1
    );
}
