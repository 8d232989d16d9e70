//! One round of the fault campaign. Started by `tests/campaign/run`, which checks the result.
//!
//! The first process is the fault injector. It starts copies of itself as consumers, and then kills, pauses and
//! disconnects them and their database. MariaDB runs with a synced binary log in every other round.
//!
//! A violation prints the message's history and the round's seed, and keeps the consumers' and the server's logs. The seed
//! reproduces the messages and faults, but not the scheduling of processes.

mod backend;
mod caller;
mod consumer;
mod faults;
mod handlers;
mod imports;
mod log;
mod message;
mod payouts;

use std::env;
use std::time::Duration;

use tokio::time::timeout;

use crate::consumer::Phase;
use crate::log::Log;

const ROUND: Duration = Duration::from_secs(20);

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let arguments = env::args().skip(1).collect::<Vec<_>>();
    let [database, seed, log_path, consumer_arguments @ ..] = &arguments[..] else {
        panic!("start the campaign with `tests/campaign/run`")
    };
    let seed = seed.parse().expect("invalid seed");
    let [url, elapsed, phase] = consumer_arguments else { return faults::run_round(database, seed, log_path).await };

    let log = Log::open(log_path, Duration::from_millis(elapsed.parse().expect("invalid time")));
    let phase = if phase == Phase::Drain.as_str() { Phase::Drain } else { Phase::Faults };
    // The timeout stops orphaned consumers if the injector is killed.
    let _ = timeout(15 * ROUND, async {
        match database.as_str() {
            "postgres" => Box::pin(consumer::run::<sqlx::Postgres>(url, seed, &log, phase)).await,
            "mariadb" => Box::pin(consumer::run::<sqlx::MySql>(url, seed, &log, phase)).await,
            _ => Box::pin(consumer::run::<sqlx::Sqlite>(url, seed, &log, phase)).await,
        }
    })
    .await;
}
