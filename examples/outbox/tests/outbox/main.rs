//! Transfers money between banks under kills, failures and outages.

mod banks;

use std::time::{Duration, Instant};

use servers::{Database, Proxy, Server, eventually};

use crate::banks::{Bank, Client};

const CLAIMS: &str = "SELECT count(*) FROM processed_messages";
const EXHAUSTED: &str = "SELECT count(*) FROM graphile_worker.jobs WHERE attempts = max_attempts AND locked_at IS NULL";

async fn open(name: &'static str, nats: &Server) -> Bank {
    Bank::open(name, Database::postgres().await, nats, 12).await
}

#[tokio::test]
async fn each_transfer_happens_once_despite_kills() {
    const PAYMENTS: usize = 300;
    let nats = Server::nats().await;
    let mut banks = [open("north", &nats).await, open("south", &nats).await];
    let client = Client::connect(&nats).await;

    client.pay(1000, "north", "west", 1).await;
    client.pay(1001, "north", "south", 4_000_000_000).await;
    client.pay(1002, "north", "south", -1).await;
    client.publish("north.pay", r#"{"id":" ","to":"south","cents":1}"#).await;
    client.publish("north.pay", b"\xFF\0").await;
    client.publish("north.deposit", r#"{"id":"a","cents":-1}"#).await;
    client.publish("north.payment", r#"{"id":"b","to":"south","cents":1}"#).await;
    client.wait_until_idle(&banks.each_ref()).await;

    let mut random = fastrand::Rng::with_seed(1);
    let mut expected = [0; 2];
    for id in 0..PAYMENTS {
        let (from, cents) = (random.usize(..2), random.i64(1..100));
        let to = 1 - from;
        expected[from] -= cents;
        expected[to] += cents;
        client.pay(id, banks[from].name, banks[to].name, cents).await;
        if id % 5 == 0 {
            client.pay(id, banks[from].name, banks[to].name, cents).await;
        }
        if id % 15 == 7 {
            tokio::time::sleep(Duration::from_millis(random.u64(..150))).await;
            let service = &mut banks[random.usize(..2)].service;
            service.kill().await;
            service.start_until("is open").await;
        }
    }
    client.wait_until_idle(&banks.each_ref()).await;

    let [north, south] = &banks;
    let failing = client.count("dead.>").await;
    let kills = north.service.kills() + south.service.kills();
    let effects = north.number(CLAIMS).await + south.number(CLAIMS).await;
    println!("{} messages, {failing} failing, {kills} kills, {effects} effects", PAYMENTS + failing);
    assert_eq!((failing, kills, effects), (7, 20, 2 * 300));
    assert_eq!([north.balance_change().await, south.balance_change().await], expected);
}

#[tokio::test]
async fn failing_messages_do_not_block_good_ones() {
    // More than JetStream's default `max_ack_pending`.
    const FAILING: usize = 1010;
    let nats = Server::nats().await;
    let north = open("north", &nats).await;
    let client = Client::connect(&nats).await;
    // Payments now fail, while deposits still work.
    north.execute("ALTER TABLE outbox RENAME recipient TO renamed").await;
    for id in 0..FAILING {
        client.pay(id, "north", "south", 1).await;
    }
    client.publish("north.deposit", r#"{"id":"good","cents":1}"#).await;

    // Waiting in steps makes the time limit apply to progress rather than to the whole backlog.
    for remaining in (0..FAILING).step_by(100).rev() {
        eventually("the backlog shrinks", async || client.count("north.*").await <= remaining).await;
    }
    north.wait_for_number(CLAIMS, 1).await;
    let retrying = "SELECT count(DISTINCT payload ->> 'payload') FROM graphile_worker._private_jobs";
    north.wait_for_number(retrying, FAILING.try_into().unwrap()).await;
    let effects = north.balance_change().await;
    println!("{} messages, {FAILING} failing, {} kills, {effects} effect", FAILING + 1, north.service.kills());
    assert_eq!((effects, client.count("dead.>").await), (1, 0));
}

#[tokio::test]
async fn failures_back_off_become_dead_letters_and_can_be_redriven() {
    let nats = Server::nats().await;
    let mut north = Bank::open("north", Database::postgres().await, &nats, 3).await;
    let client = Client::connect(&nats).await;
    north.execute("DELETE FROM balance").await;
    let start = Instant::now();
    client.pay(1, "north", "south", 5).await;
    client.publish("north.deposit", r#"{"id":"\u0000","cents":70}"#).await;
    client.publish("north.deposit", "never valid").await;
    client.wait_until_idle(&[&north]).await;
    assert!(start.elapsed() > Duration::from_secs(3), "the retries did not back off");
    assert_eq!(north.service.count("north.pay: "), 3);
    north.service.assert_library_warned();
    assert_eq!((client.count("dead.>").await, client.count("south.*").await), (3, 0));

    north.execute("INSERT INTO balance VALUES (100000)").await;
    assert!(north.redrive().await.contains("redrove 3 messages and 0 jobs"));
    client.wait_until_idle(&[&north]).await;
    assert_eq!(north.balance_change().await, 65);
    assert_eq!((client.count("dead.>").await, client.count("south.*").await), (1, 1));
    assert!(north.redrive().await.contains("redrove 1 messages and 0 jobs"));
}

#[tokio::test]
async fn a_redrive_leaves_a_message_that_needs_a_repair_and_runs_the_others() {
    for ending in ["COMMIT   --", "ROLLBACK --"] {
        let (database, nats) = (Database::postgres().await, Server::nats().await);
        let url = database.url().to_owned();
        let north = Bank::open("north", database, &nats, 1).await;
        let client = Client::connect(&nats).await;
        north.execute("DELETE FROM balance").await;
        client.pay(1, "north", "south", 5).await;
        client.pay(2, "north", "south", 70).await;
        client.wait_until_idle(&[&north]).await;
        north.execute("INSERT INTO balance VALUES (100000)").await;

        // A second copy of the first payment ends its transaction in place of the debit, and then adds its deposit.
        let proxy = Proxy::start(&url).await;
        proxy.rewrite("UPDATE balance", &format!("{ending:14}"));
        let north = north.reconnect(proxy.url()).await;
        client.pay(1, "north", "south", 5).await;
        client.wait_until_idle(&[&north]).await;
        assert_eq!((client.count("dead.>").await, client.count("south.*").await), (2, 1), "{ending}");

        let mut north = north.reconnect(&url).await;
        assert!(north.redrive().await.contains("redrove 2 messages and 0 jobs"));
        client.wait_until_idle(&[&north]).await;
        assert_eq!((north.balance_change().await, client.count("south.*").await), (-70, 2), "{ending}");
        let to_repair = "
            SELECT count(*) FROM messages_to_repair
            WHERE consumer IN (SELECT consumer FROM processed_messages) AND key = '1'";
        assert_eq!(north.number(to_repair).await, 1, "{ending}");
    }
}

#[tokio::test]
async fn a_deposit_that_needs_a_repair_blocks_its_copy_but_no_payment_with_its_id() {
    const DEPOSIT: &str = r#"{"id":"1","cents":70}"#;
    let (database, nats) = (Database::postgres().await, Server::nats().await);
    let url = database.url().to_owned();
    let proxy = Proxy::start(&url).await;
    proxy.rewrite("UPDATE balance SET cents = cents + $1", &format!("{:37}", "COMMIT"));
    let north = Bank::open("north", database, &nats, 1).await.reconnect(proxy.url()).await;
    let client = Client::connect(&nats).await;
    client.publish("north.deposit", DEPOSIT).await;
    client.wait_until_idle(&[&north]).await;

    // After a `ROLLBACK`, there would be no claim to stop a copy.
    north.execute("DELETE FROM processed_messages").await;
    let north = north.reconnect(&url).await;
    client.publish("north.deposit", DEPOSIT).await;
    client.pay(1, "north", "south", 5).await;
    client.wait_until_idle(&[&north]).await;
    assert_eq!(north.balance_change().await, -5);
    assert_eq!((client.count("dead.north.deposit").await, client.count("dead.north.pay").await), (1, 0));
}

#[tokio::test]
async fn a_deposit_that_cannot_be_published_is_kept_for_redrive() {
    let mut nats = Server::nats().await;
    let mut north = Bank::open("north", Database::postgres().await, &nats, 1).await;
    let south = open("south", &nats).await;
    let lock = north.pool.begin_with("BEGIN; LOCK balance").await.unwrap();
    Client::connect(&nats).await.pay(1, "north", "south", 5).await;
    north.wait_until_blocked().await;
    nats.kill_server().await;
    lock.rollback().await.unwrap();
    north.wait_for_number(EXHAUSTED, 1).await;
    assert_eq!(north.number("SELECT cents FROM outbox").await, 5);

    // The kill discards the copy in the NATS client's buffer, so only the redrive can deliver the deposit.
    north.service.kill().await;
    nats.restart().await;
    north.service.start_until("is open").await;
    assert!(north.redrive().await.contains("redrove 0 messages and 1 jobs"));
    Client::connect(&nats).await.wait_until_idle(&[&north, &south]).await;
    assert_eq!((north.balance_change().await, south.balance_change().await), (-5, 5));
}

#[tokio::test]
async fn the_banks_survive_restarts_of_the_database_and_the_broker() {
    let (mut postgres, mut nats) = (Server::own_postgres().await, Server::nats().await);
    let mut north = Bank::open("north", postgres.database().await, &nats, 12).await;
    let mut south = Bank::open("south", postgres.database().await, &nats, 12).await;
    let mut client = Client::connect(&nats).await;
    for id in 0..80 {
        client.pay(id, "north", "south", 1).await;
        match id {
            20 => postgres.stop().await,
            40 => postgres.restart().await,
            60 => {
                nats.stop().await;
                nats.restart().await;
                client = Client::connect(&nats).await;
            }
            _ => {}
        }
    }
    client.wait_until_idle(&[&north, &south]).await;
    assert_eq!((north.balance_change().await, south.balance_change().await), (-80, 80));
    assert_eq!(client.count("dead.>").await, 0);
    north.service.terminate().await;
    south.service.terminate().await;
}

#[tokio::test]
async fn shutdown_finishes_and_acknowledges_the_running_message() {
    let nats = Server::nats().await;
    let mut north = open("north", &nats).await;
    let client = Client::connect(&nats).await;
    let lock = north.pool.begin_with("BEGIN; LOCK balance").await.unwrap();
    client.pay(1, "north", "south", 5).await;
    north.wait_until_blocked().await;
    north.service.signal("TERM").await;
    north.service.wait_for("shutting down", 1).await;
    lock.rollback().await.unwrap();

    assert!(north.service.wait().await.success());
    assert_eq!((north.balance_change().await, client.count("north.*").await), (-5, 0));
}

#[tokio::test]
async fn a_redrive_publishes_the_deposits_whose_jobs_were_deleted() {
    let nats = Server::nats().await;
    let (mut north, south) = (open("north", &nats).await, open("south", &nats).await);
    // One deposit was already credited, but its sender stopped before deleting the row.
    south
        .execute(
            "INSERT INTO processed_messages (consumer, sender, key, expires_at, token)
             VALUES ('outbox.take', '', '00000000-0000-0000-0000-000000000001', now() + interval '1 day', 1)",
        )
        .await;
    north
        .execute(
            "INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000001', 'south', 1), (DEFAULT, 'south', 20)",
        )
        .await;

    assert!(north.redrive().await.contains("redrove 0 messages and 2 jobs"));
    Client::connect(&nats).await.wait_until_idle(&[&north, &south]).await;
    assert_eq!((south.balance_change().await, north.number("SELECT count(*) FROM outbox").await), (20, 0));
}

#[tokio::test]
async fn a_message_that_keeps_killing_the_process_is_kept_for_redrive() {
    let nats = Server::nats().await;
    let mut north = Bank::open("north", Database::postgres().await, &nats, 2).await;
    let client = Client::connect(&nats).await;
    let mut lock = north.pool.begin_with("BEGIN; LOCK balance").await.unwrap();
    client.pay(1, "north", "south", 5).await;
    for _ in 0..2 {
        north.wait_until_blocked().await;
        north.service.kill().await;
        // Locking again waits for the killed handler's transaction to end.
        lock.rollback().await.unwrap();
        lock = north.pool.begin_with("BEGIN; LOCK balance").await.unwrap();
        north.execute("UPDATE graphile_worker._private_workers SET last_heartbeat_at = '2000-01-01'").await;
        north.service.start_until("is open").await;
    }
    lock.rollback().await.unwrap();
    north.wait_for_number(EXHAUSTED, 1).await;
    assert_eq!(north.balance_change().await, 0);

    assert!(north.redrive().await.contains("redrove 0 messages and 1 jobs"));
    client.wait_until_idle(&[&north]).await;
    assert_eq!(north.balance_change().await, -5);
}
