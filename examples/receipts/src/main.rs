//! A webhook that records a payment and mails a receipt after the commit, on SQLite, MySQL or MariaDB.
//!
//! Settings: `DATABASE_URL`, such as `sqlite:shop.db?mode=rwc`, `LISTEN` (default `127.0.0.1:3000`), `SMTP_PORT` of a
//! local relay (default 25), and `SMTP_TIMEOUT_MS` for each mail (default ten minutes).
//!
//! Send this twice, and one mail goes out:
//!
//! ```sh
//! curl localhost:3000/webhook --json '{"id": "evt_1", "email": "ada@example.com", "cents": 500}'
//! ```
//!
//! The handler's retention suits a provider that can resend an event for a month. Check how long yours can.
//!
//! It does not authenticate requests: verify your provider's signature before exposing it.
//!
//! # MySQL and MariaDB
//!
//! Make two replacements throughout your copy of this file. `cargo run -p receipts --bin receipts-mysql` runs the result.
//!
//! | Replace | With |
//! |---|---|
//! | `Sqlite` | `MySql` |
//! | `integer PRIMARY KEY AUTOINCREMENT` | `bigint PRIMARY KEY AUTO_INCREMENT` |
//!
//! Create the database with `CHARACTER SET utf8mb4`, and use a URL such as `mysql://user:password@localhost/shop`. MySQL's
//! default login also needs sqlx's `tls-rustls` or `mysql-rsa` feature.
//!
//! # Mail that was not sent
//!
//! Each row of `receipts` is a job, which `ruststream-sqlx` deletes once the relay has accepted its mail. A job is tried
//! 18 times over three days, and then its `queue` becomes `dead`. The log has each error, with the job's id. A timeout or
//! a crash counts as an attempt, and a killed worker's jobs return after 30 seconds.
//!
//! Fix the relay or the row's `email`, and run the dead jobs again. The service can keep running:
//!
//! ```sql
//! UPDATE receipts SET queue = 'pending', attempt = 1 WHERE queue = 'dead';
//! ```
//!
//! # Events that were not processed
//!
//! An event that can never be processed, such as one with an invalid address, is stored as a dead letter:
//!
//! ```sql
//! SELECT id, received_at, error, CAST(body AS char) FROM dead_letters;
//! ```
//!
//! To run one again:
//!
//! 1. Fix the program, or a copy of the body. Keep the event's `id`, which makes a second delivery a duplicate. If it has
//!    none, ask the provider for it: under an id that you made up, the provider's own resend would run too.
//! 2. Post the body to the webhook, as above. If it answers `dead letter`, it has stored another: go back to step 1.
//! 3. Only after the answer `processed` or `duplicate`, delete each of the event's letters, by its row's `id`:
//!
//!    ```sql
//!    DELETE FROM dead_letters WHERE id = 1;
//!    ```
//!
//! In two cases, a delivery could repeat or skip work, so follow the runbook's "Repair messages" instead:
//!
//! - The event's first letter is more than ten days old. The event may have run a month before that letter, and its claim
//!   is purged after 45 days.
//! - Any letter of the event says that the handler's transaction "ended or was aborted". Part of its work may be stored.

use std::convert::Infallible;
use std::env;
use std::num::{NonZeroU32, NonZeroU64};
use std::time::Duration;

use anyhow::Context as _;
use axum::{Json, Router, body::Bytes, extract::State, http::StatusCode, routing::post};
use idempotent_runtime::{Disposition, dead_letter, idempotent, is_transient};
use lettre::{Address, AsyncSmtpTransport, AsyncTransport as _, Message, Tokio1Executor};
use ruststream_sqlx::prelude::*;
use serde::Deserialize;
use sqlx::{SqlitePool, SqliteTransaction};
use time::OffsetDateTime;
use tokio::{signal, time::timeout};

const DATABASE_TIMEOUT: Duration = Duration::from_secs(10);
/// A slow relay may already have the mail, so giving up sends it again. RFC 5321, section 4.5.3.2.6, advises this limit.
const DEFAULT_SMTP_TIMEOUT: Duration = Duration::from_mins(10);
/// How long a shutdown waits for the relay, for the same reason. Kubernetes sends `SIGKILL` after 30 seconds by default.
const GRACE_PERIOD: Duration = Duration::from_secs(25);
const MAX_ATTEMPTS: NonZeroU32 = nonzero!(18);
/// The pause after a job has panicked, or its row could not be read.
const BROKEN_JOB_DELAY: Duration = Duration::from_mins(1);

const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS payments (
        id    integer PRIMARY KEY AUTOINCREMENT,
        cents bigint NOT NULL
    );
    CREATE TABLE IF NOT EXISTS receipts (
        id           integer PRIMARY KEY AUTOINCREMENT,
        queue        varchar(64) NOT NULL DEFAULT 'pending',
        attempt      bigint NOT NULL DEFAULT 1,
        retry_after  datetime NOT NULL DEFAULT '2000-01-01 00:00:00', -- due at once, whatever the time zone
        locked_until datetime,
        email        text NOT NULL,
        cents        bigint NOT NULL,
        UNIQUE (queue, retry_after, id) -- the worker's index, in a form that all three databases accept
    );
    CREATE TABLE IF NOT EXISTS dead_letters (
        id          integer PRIMARY KEY AUTOINCREMENT,
        received_at datetime NOT NULL DEFAULT CURRENT_TIMESTAMP,
        body        longblob NOT NULL,
        error       longtext NOT NULL
    )";

#[derive(Deserialize)]
struct Paid {
    id: String,
    email: Address,
    cents: i64,
}

/// The claim, the payment and the job commit together.
#[idempotent(key = "{event.id}", retention = "45d")]
async fn record_payment(tx: &mut SqliteTransaction<'_>, event: &Paid) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO payments (cents) VALUES (?)").bind(event.cents).execute(&mut **tx).await?;
    sqlx::query("INSERT INTO receipts (email, cents) VALUES (?, ?)")
        .bind(event.email.to_string())
        .bind(event.cents)
        .execute(&mut **tx)
        .await?;
    Ok(())
}

/// Answers 200 once the event is processed or stored as a dead letter.
///
/// Check that your provider redelivers after any other status.
async fn webhook(State(pool): State<SqlitePool>, body: Bytes) -> Result<&'static str, StatusCode> {
    let Ok(result) = timeout(DATABASE_TIMEOUT, process_or_dead_letter(&pool, &body)).await else {
        eprintln!("the database timed out");
        return Err(StatusCode::SERVICE_UNAVAILABLE);
    };
    result.map_err(|error| {
        eprintln!("the event failed: {:?}", error.to_string());
        if is_transient(&error) { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::INTERNAL_SERVER_ERROR }
    })
}

async fn process_or_dead_letter(pool: &SqlitePool, body: &[u8]) -> sqlx::Result<&'static str> {
    let result = match Json::from_bytes(body) {
        Ok(Json(event)) => record_payment(pool, &event).await,
        Err(error) => Err(dead_letter(error)),
    };
    match result {
        Ok(outcome) if outcome.is_processed() => Ok("processed"),
        Ok(_) => Ok("duplicate"),
        Err(error) if Disposition::of(&error) == Disposition::DeadLetter => {
            eprintln!("dead letter: {:?}", error.to_string());
            let insert = "INSERT INTO dead_letters (body, error) VALUES (?, ?)";
            sqlx::query(insert).bind(body).bind(error.to_string()).execute(pool).await?;
            Ok("dead letter")
        }
        Err(error) => Err(error),
    }
}

/// A job. The worker manages the columns that are marked with `#[field]`.
#[derive(Clone, Inbox, sqlx::FromRow)]
#[inbox(table = "receipts")]
struct Receipt {
    #[field(id)]
    id: i64,
    #[field(group)]
    queue: String,
    #[field(attempt)]
    attempt: i64,
    #[field(retry_after)]
    retry_after: OffsetDateTime,
    #[field(locked_until)]
    locked_until: Option<OffsetDateTime>,
    email: String,
    cents: i64,
}

/// Runs a job. Without `on_failure`, a row that cannot be read would be deleted, and a panic would stop the worker.
#[subscriber(
    InboxQueue::<Receipt>::new("pending"),
    on_failure(decode = retry_after(BROKEN_JOB_DELAY), panic = retry_after(BROKEN_JOB_DELAY))
)]
async fn send_receipt(receipt: &Receipt, context: &mut Context<'_, (), Mailer>) -> HandlerOutcome {
    // The worker checks the limit only after this function returns, which it never does for a job that kills the process.
    if receipt.attempt > MAX_ATTEMPTS.get().into() {
        eprintln!("receipt {} failed: its last attempt was interrupted", receipt.id);
        return HandlerOutcome::retry();
    }
    match context.state().send(receipt).await {
        Ok(()) => HandlerOutcome::ack(),
        // Always retry, because `HandlerOutcome::drop` deletes the row.
        Err(error) => {
            eprintln!("receipt {} failed: {:?}", receipt.id, format!("{error:#}"));
            HandlerOutcome::retry_after(Duration::from_secs(1 << receipt.attempt))
        }
    }
}

struct Mailer {
    transport: AsyncSmtpTransport<Tokio1Executor>,
    /// lettre's own timeout covers only connecting, and the worker renews a job's lease for as long as it runs.
    timeout: Duration,
}

impl Mailer {
    fn from_env() -> anyhow::Result<Self> {
        let port = env::var("SMTP_PORT").map_or(Ok(25), |port| port.parse()).context("invalid SMTP_PORT")?;
        let transport = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous("127.0.0.1").port(port).build();
        let Ok(millis) = env::var("SMTP_TIMEOUT_MS") else {
            return Ok(Self { transport, timeout: DEFAULT_SMTP_TIMEOUT });
        };
        let millis: NonZeroU64 = millis.parse().context("SMTP_TIMEOUT_MS must be a positive integer")?;
        Ok(Self { transport, timeout: Duration::from_millis(millis.get()) })
    }

    async fn send(&self, receipt: &Receipt) -> anyhow::Result<()> {
        let mail = Message::builder()
            .from("shop@example.com".parse()?)
            .to(receipt.email.parse::<Address>()?.into())
            .subject("Your receipt")
            .body(format!("We received {} cents.", receipt.cents))?;
        timeout(self.timeout, self.transport.send(mail)).await.context("the SMTP relay timed out")??;
        Ok(())
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    let mailer = Mailer::from_env()?;
    let pool = SqlitePool::connect(&env::var("DATABASE_URL").context("set DATABASE_URL")?).await?;
    sqlx::raw_sql(TABLES).execute(&pool).await?;
    idempotent_runtime::migrate(&pool).await?;
    tokio::spawn(idempotent_runtime::purge_every(pool.clone(), Duration::from_hours(1)));

    let address = env::var("LISTEN").unwrap_or_else(|_| "127.0.0.1:3000".to_owned());
    let listener = tokio::net::TcpListener::bind(&address).await?;
    let mut stop_signal = cfg_select! {
        unix => signal::unix::signal(signal::unix::SignalKind::terminate())?,
        windows => signal::windows::ctrl_c()?,
    };

    let worker = RustStream::new(AppInfo::new("receipts", "1"))
        .on_startup(async move |()| Ok::<_, Infallible>(mailer))
        .with_broker(SqlxBroker::new(pool.clone()), |broker| {
            broker.include(send_receipt.workers(nonzero!(8))).max_attempts(MAX_ATTEMPTS).dead_letter("dead");
        })
        .start() // `run` would take over SIGTERM, and stop only the worker
        .await?;

    println!("listening on {address}");
    let app = Router::new().route("/webhook", post(webhook)).with_state(pool);
    tokio::select! {
        result = axum::serve(listener, app) => result?,
        _ = stop_signal.recv() => eprintln!("shutdown requested"),
        () = worker.stopping() => {} // It has failed, and `shutdown` returns the error.
    }
    // A job that outlasts this limit runs again when its lease ends.
    timeout(GRACE_PERIOD, worker.shutdown()).await.context("the shutdown timed out")??;
    Ok(())
}
