//! Promotes a standby that lacks the last commits, under running consumers.

use rdkafka::Offset;
use servers::{PostgresFixture, Proxy, Server, Service};
use sqlx::PgPool;

use crate::cluster::PARTITIONS;
use crate::ledger::{ENTRIES, SLOW_CREDITS};
use crate::setup::{DEAD_LETTERS, READY, Setup};

const REPORT: &str = "the database has lost commits";

/// The address that the consumers connect to, and the standby that takes it over.
struct Failover {
    address: Proxy,
    standby: PostgresFixture,
}

impl Failover {
    /// Starts a consumer, and applies the amounts below 10 on both servers. Later commits reach only the primary.
    async fn prepare() -> (Setup, Service, Self) {
        let mut setup = Setup::new().await;
        let address = Proxy::start(setup.database.server.url()).await;
        address.url().clone_into(&mut setup.database_url);
        let consumer = setup.start_consumer_with_ledger().await;
        setup.database.execute(SLOW_CREDITS).await;

        let replication_link = Proxy::start(setup.database.server.url()).await;
        let server = Server::standby(replication_link.url()).await;
        let standby = PostgresFixture { pool: PgPool::connect(server.url()).await.unwrap(), server };
        setup.send(0..10);
        standby.wait_for(ENTRIES, 40).await;
        replication_link.go_offline();
        (setup, consumer, Self { address, standby })
    }

    /// Kills the primary, and promotes the standby. Returns the address, which has to stay open.
    async fn run(self, setup: &mut Setup) -> Proxy {
        setup.database.server.kill_server().await;
        self.address.redirect(self.standby.server.url());
        self.standby.execute("SELECT pg_promote()").await;
        // A killed server leaks its shared memory unless it is restarted and shut down.
        setup.database.server.restart().await;
        setup.database = self.standby;
        self.address
    }
}

/// Waits until the second consumer has been given a partition, and returns that.
async fn wait_for_partition(consumer: &mut Service) -> i32 {
    consumer.wait_for("resumes at", 1).await;
    let log = consumer.log();
    log.split_once(" resumes at").unwrap().0.rsplit(' ').next().unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_busy_consumer_loses_nothing() {
    let (mut setup, mut consumer, failover) = Failover::prepare().await;
    setup.send(10..150);
    // Rows would not be enough: a commit whose reply the consumer never got is no loss to report.
    consumer.wait_for(": processed", 100).await;
    let _address = failover.run(&mut setup).await;

    setup.send(150..160);
    setup.assert_applied_in_order(160).await;
    assert_eq!(consumer.count(REPORT), 1);
}

#[tokio::test]
async fn an_idle_consumer_recovers_without_a_new_record() {
    let (mut setup, consumer, failover) = Failover::prepare().await;
    setup.send(10..20);
    // By the time of this periodic commit, the consumer has nothing left to write.
    setup.wait_for_group_offsets(&[Offset::Offset(20); 4]).await;
    let _address = failover.run(&mut setup).await;

    setup.assert_applied_in_order(20).await;
    assert_eq!(consumer.count(REPORT), 1);
}

#[tokio::test]
async fn two_consumers_lose_nothing() {
    let (mut setup, mut first, failover) = Failover::prepare().await;
    let mut second = setup.start_consumer("8").await;
    wait_for_partition(&mut second).await;
    setup.send(10..150);
    first.wait_for(": processed", 41).await;
    second.wait_for(": processed", 1).await;
    let _address = failover.run(&mut setup).await;

    setup.send(150..160);
    setup.assert_applied_in_order(160).await;
    first.terminate().await;
    second.terminate().await;
    setup.assert_applied_in_order(160).await;
}

#[tokio::test]
async fn a_partition_that_comes_back_keeps_the_work_of_its_other_owner() {
    let (mut setup, mut first, failover) = Failover::prepare().await;
    let mut second = setup.start_consumer("8").await;
    let partition = wait_for_partition(&mut second).await;
    setup.publish_amounts(partition, 10..20).await;
    second.wait_for(": processed", 10).await;
    second.terminate().await;
    first.wait_for(&format!("partition {partition} resumes at Offset(20)"), 1).await;
    let _address = failover.run(&mut setup).await;

    setup.publish_amounts(partition, [20]).await;
    setup.wait_for_position(partition, 20).await;
    assert_eq!(setup.amounts(partition).await, (0..=20).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_lost_dead_letter_is_stored_again() {
    let (mut setup, _consumer, failover) = Failover::prepare().await;
    setup.publish(0, "malformed").await;
    setup.wait_for_position(0, 10).await;
    let _address = failover.run(&mut setup).await;

    setup.publish(0, "malformed too").await;
    setup.wait_for_position(0, 11).await;
    assert_eq!(setup.database.number(DEAD_LETTERS).await, 2);
}

#[tokio::test]
async fn a_failover_between_the_comparison_and_the_write_loses_nothing() {
    let (mut setup, _consumer, Failover { address, standby }) = Failover::prepare().await;
    standby.execute("SELECT pg_promote()").await;
    setup.send(10..20);
    setup.assert_applied_in_order(20).await;

    // The comparison only reads, so it passes. The write then loses its connection, and the library opens another.
    let lock = setup.database.block_writes("processed_messages_positions").await;
    setup.send(20..30);
    setup.database.wait_for_blocked_write().await;
    address.redirect(standby.server.url());
    drop(lock);

    setup.database = standby;
    setup.assert_applied_in_order(30).await;
}

#[tokio::test]
async fn a_failover_that_loses_nothing_costs_no_rebalance() {
    let (mut setup, consumer, failover) = Failover::prepare().await;
    let _address = failover.run(&mut setup).await;

    setup.send(10..20);
    setup.assert_applied_in_order(20).await;
    assert_eq!((consumer.count(READY), consumer.count("resumes at")), (1, PARTITIONS.try_into().unwrap()));
}
