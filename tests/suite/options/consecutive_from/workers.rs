//! `consecutive_from` with competing worker processes, under reordering, duplicates, failures and `kill -9`.
//!
//! The test is the broker. It sends a worker a line of entries, and the worker replies with the ones to redeliver.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::process::Stdio;
use std::time::Duration;
use std::{env, io, iter};

use fastrand::Rng;
use futures_util::future::join_all;
use idempotent_runtime::{Disposition, idempotent};
use serde::{Deserialize, Serialize};
use sqlx::{AssertSqlSafe, Executor as _, Pool, Transaction};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{sleep, timeout};

use crate::Db;
use crate::suite::harness::batches::each_result;
use crate::suite::harness::{World, parents_database, random};

/// SQLite has one writer, so it gets fewer versions, and the kills come more often.
const IS_SQLITE: bool = matches!(<Db as sqlx::Database>::NAME.as_bytes(), b"SQLite");
const WORKERS: usize = 8;
const ACCOUNTS: i64 = 100;
const VERSIONS: i64 = if IS_SQLITE { 10 } else { 50 };
/// The simulated time between two versions of an account, and the delay of a redelivery.
const INTERVAL: i64 = 1000;
/// How late a first delivery can be. Longer delays mostly add redeliveries.
const MAX_DELAY: i64 = 3 * INTERVAL;
/// The average number of deliveries between two kills.
const KILL_PERIOD: usize = if IS_SQLITE { 100 } else { 500 };

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Entry {
    /// When the queue delivers it, in simulated time.
    due: i64,
    account: i64,
    version: i64,
    /// Whether this delivery fails after its write.
    fails: bool,
}

#[idempotent(
    key = "{entry.account}:{entry.version}",
    sequence(entity = "{entry.account}", number = "entry.version", consecutive_from = 1),
    batch(name = "count_entries", over = "entry")
)]
async fn count_entry(tx: &mut Transaction<'_, Db>, entry: &Entry) -> sqlx::Result<()> {
    let Entry { account, version, .. } = entry;
    let update = format!(
        "UPDATE accounts SET disorder = disorder + abs(applied + 1 - {version}), applied = applied + 1 WHERE id = {account}"
    );
    tx.execute(AssertSqlSafe(update)).await?;
    if entry.fails { Err(io::Error::other("injected failure").into()) } else { Ok(()) }
}

// The second thread cleans up connections while a worker blocks on its input.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn single_deliveries_apply_every_version_in_order() {
    match parents_database().await {
        Some(pool) => work(&pool).await,
        None => assert_applied_in_order(1).await,
    }
}

#[tokio::test]
async fn batches_apply_every_version_in_order() {
    assert_applied_in_order(20).await;
}

async fn assert_applied_in_order(batch_size: usize) {
    let (world, mut random) = (World::new().await, random());
    if IS_SQLITE {
        world.run("PRAGMA journal_mode = WAL").await;
    }
    world.run("CREATE TABLE accounts (id bigint PRIMARY KEY, applied bigint, disorder bigint)").await;
    let rows: Vec<_> = (0..ACCOUNTS).map(|account| format!("({account}, 0, 0)")).collect();
    world.run(&format!("INSERT INTO accounts VALUES {}", rows.join(", "))).await;

    let broker = RefCell::new(Broker::new(random.fork()));
    let workers = (0..WORKERS).map(|_| feed_worker(&world, &broker, batch_size, random.fork()));
    timeout(Duration::from_mins(10), join_all(workers)).await.expect("an account is stuck");

    let Broker { redeliveries, kills, .. } = broker.into_inner();
    eprintln!("batches of {batch_size}: {redeliveries} redeliveries, {kills} kills");
    assert!(kills > 0);
    let correct = format!("SELECT count(*) FROM accounts WHERE applied = {VERSIONS} AND disorder = 0");
    assert_eq!((world.number(&correct).await, world.claims().await), (ACCOUNTS, ACCOUNTS * VERSIONS));
}

/// Keeps one worker busy until the queue is empty, and sometimes kills and replaces it.
async fn feed_worker(world: &World, broker: &RefCell<Broker>, batch_size: usize, mut random: Rng) {
    let mut worker = Worker::start(world);
    loop {
        let entries = broker.borrow_mut().take(batch_size);
        if entries.is_empty() {
            return worker.process.kill().await.unwrap();
        }
        worker.send(&entries).await;
        let unacknowledged = if random.usize(..KILL_PERIOD) < entries.len() {
            // Spreads the kills over the steps of a delivery.
            sleep(Duration::from_millis(random.u64(..5 * entries.len() as u64))).await;
            worker.process.kill().await.unwrap();
            worker = Worker::start(world);
            broker.borrow_mut().kills += 1;
            entries
        } else {
            worker.receive().await
        };
        broker.borrow_mut().hand_back(&unacknowledged);
    }
}

struct Broker {
    queue: BinaryHeap<Reverse<Entry>>,
    random: Rng,
    redeliveries: usize,
    kills: usize,
}

impl Broker {
    /// Queues every entry, and a fifth of them twice.
    fn new(mut random: Rng) -> Self {
        let mut queue = BinaryHeap::new();
        for account in 0..ACCOUNTS {
            for version in 1..=VERSIONS {
                let copies = if random.u8(..5) == 0 { 2 } else { 1 };
                for _ in 0..copies {
                    let due = version * INTERVAL + random.i64(0..MAX_DELAY);
                    queue.push(Reverse(Entry { due, account, version, fails: false }));
                }
            }
        }
        Self { queue, random, redeliveries: 0, kills: 0 }
    }

    /// Takes the next entries, and makes one in fifty fail.
    fn take(&mut self, count: usize) -> Vec<Entry> {
        let next = iter::from_fn(|| self.queue.pop()).take(count);
        next.map(|Reverse(entry)| Entry { fails: self.random.u8(..50) == 0, ..entry }).collect()
    }

    fn hand_back(&mut self, entries: &[Entry]) {
        self.redeliveries += entries.len();
        self.queue.extend(entries.iter().map(|&entry| Reverse(Entry { due: entry.due + INTERVAL, ..entry })));
    }
}

struct Worker {
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Worker {
    fn start(world: &World) -> Self {
        let test = "suite::options::consecutive_from::workers::single_deliveries_apply_every_version_in_order";
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", test, "--nocapture"]).env("PARENTS_DATABASE", world.database.url());
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, output }
    }

    async fn send(&mut self, entries: &[Entry]) {
        let line = serde_json::to_string(entries).unwrap() + "\n";
        self.process.stdin.as_mut().unwrap().write_all(line.as_bytes()).await.unwrap();
    }

    async fn receive(&mut self) -> Vec<Entry> {
        loop {
            let line = self.output.next_line().await.unwrap().expect("the worker exited");
            if let Some((_, entries)) = line.split_once("redeliver ") {
                return serde_json::from_str(entries).unwrap();
            }
        }
    }
}

/// The main loop of a worker process.
async fn work(pool: &Pool<Db>) {
    let assert_retryable = |error| assert_eq!(Disposition::of(&error), Disposition::Retry, "{error}");
    for line in io::stdin().lines() {
        let mut entries: Vec<Entry> = serde_json::from_str(&line.unwrap()).unwrap();
        let results = match &entries[..] {
            [entry] => Ok(vec![count_entry(pool, entry).await]),
            _ => each_result(count_entries(pool, &entries).await),
        };
        if let Ok(results) = results.map_err(assert_retryable) {
            let mut results = results.into_iter();
            entries.retain(|_| results.next().unwrap().map_err(assert_retryable).is_err());
        }
        println!("redeliver {}", serde_json::to_string(&entries).unwrap());
    }
}
