//! A slow relay while every slot is in use, signals, and two instances at once.

use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use servers::{Database, eventually, receive_mail};
use sqlx::{Executor as _, PgPool};

use crate::{LAUNCH, post, program, program_launched_by, start, wait_until};

const CONCURRENT_MAILS: usize = 8;
const PAYMENTS: i64 = 20;
const IS_DRAINED: &str = "SELECT count(*) = 0 FROM graphile_worker.jobs";

/// The amounts in the mails that the relay has, confirmed or not. Each payment has its own amount.
#[derive(Clone, Default)]
struct Receipts(Arc<Mutex<Vec<i64>>>);

impl Receipts {
    /// Runs a relay that takes `delay` to confirm each of the first mails, which fill every slot.
    fn collect(relay: TcpListener, delay: Duration) -> Self {
        let receipts = Self::default();
        let shared = receipts.clone();
        thread::spawn(move || {
            for (index, stream) in relay.incoming().flatten().enumerate() {
                let receipts = shared.clone();
                let accept = move |mail: String| {
                    receipts.0.lock().unwrap().push(mail.split(' ').nth(2).unwrap().parse().unwrap());
                    if index < CONCURRENT_MAILS {
                        thread::sleep(delay);
                    }
                };
                thread::spawn(move || receive_mail(&stream, accept));
            }
        });
        receipts
    }

    fn sorted(&self) -> Vec<i64> {
        let mut amounts = self.0.lock().unwrap().clone();
        amounts.sort_unstable();
        amounts
    }

    async fn assert_one_for_each_payment(&self, pool: &PgPool) {
        wait_until(pool, IS_DRAINED).await;
        assert_eq!(self.sorted(), (0..PAYMENTS).collect::<Vec<_>>());
    }
}

async fn pay(address: &str) {
    for cents in 0..PAYMENTS {
        assert_eq!(post(address, &format!("evt_{cents}"), cents).await, 200);
    }
}

#[tokio::test]
async fn a_slow_relay_gets_each_mail_once() {
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let (_service, address, pool) = start(&relay).await;
    let receipts = Receipts::collect(relay, Duration::from_secs(11));
    pay(&address).await;
    receipts.assert_one_for_each_payment(&pool).await;
}

#[tokio::test]
async fn sigterm_waits_for_the_mails_that_the_relay_has() {
    check_shutdown_resends_nothing("TERM").await;
}

#[tokio::test]
async fn sigint_waits_for_the_mails_that_the_relay_has() {
    check_shutdown_resends_nothing("INT").await;
}

#[tokio::test]
async fn sighup_waits_for_the_mails_that_the_relay_has() {
    check_shutdown_resends_nothing("HUP").await;
}

async fn check_shutdown_resends_nothing(signal: &str) {
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let (mut service, address, pool) = start(&relay).await;
    pay(&address).await;
    let receipts = Receipts::collect(relay, Duration::from_secs(8));
    eventually("every slot is in use", async || receipts.sorted().len() >= CONCURRENT_MAILS).await;
    service.signal(signal).await;
    assert!(service.wait().await.success());

    // An interrupted job would otherwise wait for half a minute.
    pool.execute("UPDATE graphile_worker._private_jobs SET run_at = now()").await.unwrap();
    service.start_until("listening").await;
    receipts.assert_one_for_each_payment(&pool).await;
}

/// A write to a client that has hung up raises this signal.
#[tokio::test]
async fn sigpipe_stops_nothing() {
    check_signal_stops_nothing("PIPE", LAUNCH).await;
}

#[tokio::test]
async fn sighup_stops_nothing_under_nohup() {
    check_signal_stops_nothing("HUP", r#"exec nohup "$0""#).await;
}

async fn check_signal_stops_nothing(signal: &str, script: &str) {
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let database = Database::postgres().await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    let (mut service, address) = program_launched_by(script, &relay, &database);
    service.start_until("listening").await;
    let receipts = Receipts::collect(relay, Duration::ZERO);
    assert_eq!(post(&address, "evt_0", 0).await, 200);
    wait_until(&pool, IS_DRAINED).await;

    service.signal(signal).await;
    pay(&address).await;
    receipts.assert_one_for_each_payment(&pool).await;
    service.terminate().await;
}

#[tokio::test]
async fn two_instances_start_together_on_an_empty_database() {
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let database = Database::postgres().await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    let mut instances = [program(&relay, &database), program(&relay, &database)];
    let receipts = Receipts::collect(relay, Duration::ZERO);

    // An uncommitted table of the same name holds both back, and its rollback releases them at the same moment.
    let gate = pool.begin_with("BEGIN; CREATE TABLE payments ()").await.unwrap();
    for (service, _) in &mut instances {
        service.start();
    }
    let both_wait = "
        SELECT count(*) = 2 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    wait_until(&pool, both_wait).await;
    gate.rollback().await.unwrap();

    for (service, address) in &mut instances {
        service.wait_for("listening", 1).await;
        pay(address).await;
    }
    receipts.assert_one_for_each_payment(&pool).await;
}
