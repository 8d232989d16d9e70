//! Transfers money between two banks, each with its own database, over NATS JetStream.
//!
//! The payer's bank debits its balance and enqueues a job in one transaction. The job publishes a deposit at least
//! once, and the recipient's bank credits it once. Start both banks, `north` and `south`, fund them, and pay:
//!
//! ```text
//! nats-server -c examples/outbox/nats-server.conf
//! BANK=north DATABASE_URL=postgres://… NATS_URL=nats://… cargo run -p outbox
//! psql postgres://… -c 'INSERT INTO balance VALUES (100000)'
//! nats pub north.pay '{"id":"1","to":"south","cents":500}'
//! ```
//!
//! The server must run with `sync_interval: always`, as in that file, to keep acknowledged deposits through a power
//! failure. That setting needs NATS 2.10 or later. To try the example on an older server, use `nats-server -js`.
//! A cluster needs 2.10.19 or later. On an older one, a rolling restart can delete the dead letters.
//!
//! Failures are tried `MAX_ATTEMPTS` times (default: 12). After that, an incoming message moves to `dead.{subject}`,
//! as an invalid one does immediately, and an outgoing deposit stays in the `outbox` table. A message that keeps
//! killing the process stays in `graphile_worker.jobs`. To retry all of them, run
//! `cargo run -p outbox -- redrive` with the same settings. It leaves a message that needs a repair, which goes to the
//! table `messages_to_repair`: see the examples' README.

mod bank;
mod consumer;
mod dead_letters;
mod handlers;
mod outbox;

use std::env;

use consumer_support::run_until_shutdown;
use graphile_worker::{TaskHandler as _, WorkerOptions};

use crate::bank::Bank;
use crate::consumer::RetryMessage;
use crate::outbox::PublishDeposit;

const USAGE: &str = "Usage: outbox [redrive]

Runs one of two banks. With `redrive`, queues its dead letters again and exits.
Settings: BANK, DATABASE_URL, NATS_URL, MAX_ATTEMPTS, TIMEOUT_MS";

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    match env::args().skip(1).collect::<Vec<_>>().as_slice() {
        [] => serve(&Bank::from_env().await?).await?,
        [command] if command == "redrive" => redrive(&Bank::from_env().await?).await?,
        [option] if option == "--help" || option == "-h" => println!("{USAGE}"),
        other => anyhow::bail!("unexpected arguments {other:?}\n\n{USAGE}"),
    }
    Ok(())
}

async fn serve(bank: &Bank) -> anyhow::Result<()> {
    // The consumer retries forever, so report a configuration error before starting it.
    consumer::create(bank).await?;

    let define_jobs = |options: WorkerOptions| {
        options.add_extension(bank.clone()).define_job::<PublishDeposit>().define_job::<RetryMessage>()
    };
    run_until_shutdown(async |shutdown| {
        println!("{} is open", bank.name);
        let (consumer, worker) =
            tokio::join!(consumer::run(bank, &shutdown), job_queue::run(&bank.pool, &shutdown, define_jobs));
        worker.and(consumer)
    })
    .await
}

async fn redrive(bank: &Bank) -> anyhow::Result<()> {
    let messages = dead_letters::redrive(bank).await?;
    let exhausted = job_queue::redrive(&bank.pool, &[PublishDeposit::IDENTIFIER, RetryMessage::IDENTIFIER]).await?;
    let jobs = exhausted + outbox::enqueue_missing_jobs(bank).await?;
    println!("redrove {messages} messages and {jobs} jobs");
    Ok(())
}
