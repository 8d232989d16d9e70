//! A webhook that records a payment and mails a receipt after the commit.
//!
//! Settings: `DATABASE_URL`, `LISTEN` (default `127.0.0.1:3000`), `SMTP_PORT` of a local relay (default 25), and
//! `SMTP_TIMEOUT_MS` for each mail (default ten minutes).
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
//! `examples/webhook` has signature checks, and a worker that survives database restarts. `examples/receipts` is this
//! program for SQLite, MySQL and MariaDB.
//!
//! # The queue
//!
//! `graphile_worker` creates its own schema, so the service's account needs `CREATE` on the database. It tries a mail 25
//! times with exponential backoff, and then keeps it as a dead job. Here, a timeout or a crash counts as an attempt, and a
//! killed worker's jobs return after about five minutes. To run the dead jobs again, use this under the service's account:
//!
//! ```sql
//! SELECT id FROM graphile_worker.reschedule_jobs(
//!     array(SELECT id FROM graphile_worker.jobs WHERE attempts >= max_attempts),
//!     run_at => now(),
//!     attempts => 0
//! );
//! ```
//!
//! A restart of the database can send a mail twice: if the queue cannot delete the job of a mail that the relay has
//! accepted, that job runs again.
//!
//! # Events that were not processed
//!
//! An event that can never be processed is stored as a dead letter, once for each distinct body. To run it again, follow
//! the steps under this heading in `examples/receipts/src/main.rs`, but list and delete the letters with these statements:
//!
//! ```sql
//! SELECT hash, received_at, needs_repair, error, encode(body, 'escape') FROM dead_letters;
//! ```
//!
//! ```sql
//! DELETE FROM dead_letters WHERE hash = '\x…' AND NOT needs_repair;
//! ```
//!
//! The list doubles each backslash, and shows bytes outside ASCII in octal. `convert_from(body, 'UTF8')` gives one
//! letter's body as you have to post it.

use std::io::Write as _;
use std::num::NonZeroU64;
use std::time::Duration;
use std::{env, io};

use anyhow::Context as _;
use axum::{Json, Router, body::Bytes, extract::State, http::StatusCode, routing::post};
use graphile_worker::{
    IntoTaskHandlerResult, JobRecovery, JobRecoveryResult, LocalQueueConfig, TaskHandler, WorkerContext, WorkerOptions,
};
use idempotent_runtime::{Disposition, dead_letter, idempotent, is_transient, needs_repair};
use lettre::{Address, AsyncSmtpTransport, AsyncTransport as _, Message, Tokio1Executor};
use serde::{Deserialize, Serialize};
use sqlx::{PgPool, PgTransaction};
use tokio::time::{sleep, timeout};
use tokio::{net::TcpListener, signal};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

const DATABASE_TIMEOUT: Duration = Duration::from_secs(10);
/// A slow relay may already have the mail, so giving up sends it again. RFC 5321, section 4.5.3.2.6, advises this limit.
const DEFAULT_SMTP_TIMEOUT: Duration = Duration::from_mins(10);
/// How long a shutdown waits for the relay, for the same reason. Kubernetes sends `SIGKILL` after 30 seconds by default.
const GRACE_PERIOD: Duration = Duration::from_secs(25);
/// How long a shutdown waits for the last answers to be sent. Without a limit, a half-sent request would block it.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const CONCURRENT_MAILS: usize = 8;

/// These statements run as one transaction. Without the lock, they can fail when two instances start at once.
const TABLES: &str = "
    SELECT pg_advisory_xact_lock(1);
    CREATE TABLE IF NOT EXISTS payments (cents bigint NOT NULL);
    CREATE TABLE IF NOT EXISTS dead_letters (
        hash         bytea PRIMARY KEY,
        body         bytea NOT NULL,
        error        text NOT NULL,
        received_at  timestamptz NOT NULL DEFAULT now(),
        needs_repair boolean NOT NULL
    )";

/// Like `eprintln!`, but does not panic if the terminal has closed, which is the usual cause of `SIGHUP`.
macro_rules! log {
    ($($argument:tt)*) => {{ _ = writeln!(io::stderr(), $($argument)*); }};
}

#[derive(Deserialize)]
struct Paid {
    id: String,
    email: Address,
    cents: i64,
}

/// The claim, the payment and the job commit together.
// Before you deploy a copy, add a `consumer` with a name of your own.
#[idempotent(key = "{event.id}", retention = "45d")]
async fn record_payment(tx: &mut PgTransaction<'_>, event: &Paid) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO payments (cents) VALUES ($1)").bind(event.cents).execute(&mut **tx).await?;
    sqlx::query("SELECT graphile_worker.add_job($1, $2::json)")
        .bind(SendReceipt::IDENTIFIER)
        .bind(sqlx::types::Json(SendReceipt { to: event.email.clone(), cents: event.cents }))
        .execute(&mut **tx)
        .await?;
    Ok(())
}

#[derive(Clone, Debug)]
struct Mailer {
    transport: AsyncSmtpTransport<Tokio1Executor>,
    /// lettre's own timeout covers only connecting.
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
}

#[derive(Deserialize, Serialize)]
struct SendReceipt {
    to: Address,
    cents: i64,
}

impl TaskHandler for SendReceipt {
    const IDENTIFIER: &'static str = "send_receipt";

    async fn run(self, context: WorkerContext) -> impl IntoTaskHandlerResult {
        let mail = Message::builder()
            .from("shop@example.com".parse()?)
            .to(self.to.into())
            .subject("Your receipt")
            .body(format!("We received {} cents.", self.cents))?;
        let mailer = context.get_ext::<Mailer>().context("no mailer")?;
        timeout(mailer.timeout, mailer.transport.send(mail)).await.context("the SMTP relay timed out")??;
        anyhow::Ok(())
    }
}

#[derive(Clone)]
struct App {
    pool: PgPool,
    /// The tasks that process an event or store its letter. A shutdown closes the tracker, and waits for them.
    deliveries: TaskTracker,
}

/// Serves the webhook until `shutdown`, and then waits for the deliveries that have begun.
async fn serve(listener: TcpListener, pool: PgPool, shutdown: CancellationToken) {
    let deliveries = TaskTracker::new();
    let router =
        Router::new().route("/webhook", post(webhook)).with_state(App { pool, deliveries: deliveries.clone() });
    let stop = {
        let deliveries = deliveries.clone();
        async move {
            shutdown.cancelled().await;
            deliveries.close();
        }
    };
    let server = tokio::spawn(axum::serve(listener, router).with_graceful_shutdown(stop).into_future());
    // This returns only after `close`. axum itself does not wait for a delivery whose client has hung up.
    deliveries.wait().await;
    _ = timeout(ANSWER_TIMEOUT, server).await;
}

/// Answers 200 once the event is processed or stored as a dead letter.
///
/// axum drops this future if the client hangs up, so the delivery runs in a task of its own. If it were cancelled after the
/// handler had committed early, no letter would be stored, and the provider's resend would be a duplicate.
///
/// Check that your provider redelivers after any other status. If it does not, start from `examples/webhook`.
async fn webhook(State(app): State<App>, body: Bytes) -> Result<&'static str, StatusCode> {
    // Tracking comes before the check, so that a shutdown either waits for this delivery or refuses it.
    let delivery = app.deliveries.track_future(timeout(DATABASE_TIMEOUT, process_or_dead_letter(app.clone(), body)));
    if app.deliveries.is_closed() {
        return Err(StatusCode::SERVICE_UNAVAILABLE);
    }
    let Ok(result) = tokio::spawn(delivery).await.expect("the delivery panicked") else {
        log!("the database timed out");
        return Err(StatusCode::SERVICE_UNAVAILABLE);
    };
    result.map_err(|error| {
        log!("the event failed: {error}");
        if is_transient(&error) { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::INTERNAL_SERVER_ERROR }
    })
}

async fn process_or_dead_letter(app: App, body: Bytes) -> sqlx::Result<&'static str> {
    let result = match Json::from_bytes(&body) {
        Ok(Json(event)) => record_payment(&app.pool, &event).await,
        Err(error) => Err(dead_letter(error)),
    };
    match result {
        Ok(outcome) => Ok(outcome.as_str()),
        Err(error) if needs_repair(&error) => {
            log!("needs a repair: {:?}", error.to_string());
            // This task outlasts the delivery's timeout.
            app.deliveries.spawn(store_for_repair(app.pool.clone(), body, error)).await.map_err(io::Error::from)?;
            Ok("dead letter")
        }
        Err(error) if Disposition::of(&error) == Disposition::DeadLetter => {
            log!("dead letter: {:?}", error.to_string());
            store_letter(&app.pool, &body, &error).await?;
            Ok("dead letter")
        }
        Err(error) => Err(error),
    }
}

/// Tries until the letter is stored, because a redelivery would not report the error again.
async fn store_for_repair(pool: PgPool, body: Bytes, error: sqlx::Error) {
    loop {
        match timeout(DATABASE_TIMEOUT, store_letter(&pool, &body, &error)).await {
            Ok(Ok(())) => return,
            Ok(Err(failure)) => log!("cannot store a letter that needs a repair yet: {failure}"),
            Err(_) => log!("cannot store a letter that needs a repair yet: the database timed out"),
        }
        sleep(Duration::from_secs(1)).await;
    }
}

async fn store_letter(pool: &PgPool, body: &[u8], error: &sqlx::Error) -> sqlx::Result<()> {
    // A repeated body can come to need a repair, but never ceases to.
    let insert = "
        INSERT INTO dead_letters (hash, body, error, needs_repair) VALUES (sha256($1), $1, $2, $3)
        ON CONFLICT (hash) DO UPDATE SET error = excluded.error, needs_repair = excluded.needs_repair
        WHERE NOT dead_letters.needs_repair";
    let text = error.to_string().replace('\0', "\\0"); // PostgreSQL text cannot contain NUL.
    sqlx::query(insert).bind(body).bind(text).bind(needs_repair(error)).execute(pool).await?;
    Ok(())
}

/// Returns a token that is cancelled on `SIGTERM`, Ctrl-C or `SIGHUP`.
fn shutdown_on_signal() -> io::Result<CancellationToken> {
    let (mut terminate, mut interrupt, mut hangup) = cfg_select! {
        unix => (
            signal::unix::signal(signal::unix::SignalKind::terminate())?,
            signal::unix::signal(signal::unix::SignalKind::interrupt())?,
            sighup_is_fatal().then(|| signal::unix::signal(signal::unix::SignalKind::hangup())).transpose()?,
        ),
        windows => (signal::windows::ctrl_shutdown()?, signal::windows::ctrl_c()?, None::<signal::windows::CtrlClose>),
    };
    let shutdown = CancellationToken::new();
    let trigger = shutdown.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            Some(()) = async { hangup.as_mut()?.recv().await } => {}
        }
        log!("shutdown requested");
        trigger.cancel();
    });
    Ok(shutdown)
}

/// `nohup` makes a process ignore `SIGHUP`, and listening for the signal would undo that.
///
/// Linux lists the ignored signals as a mask, whose lowest bit is `SIGHUP`. On other systems, this returns `false`.
#[cfg(unix)]
fn sighup_is_fatal() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    ignored.is_some_and(|mask| u64::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & 1 == 0))
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // The subscriber of `fmt::init` would panic if the terminal has closed.
    let filter = env::var("RUST_LOG").as_deref().unwrap_or("info").parse().unwrap_or_else(|error| {
        log!("ignoring RUST_LOG: {error}");
        Targets::new().with_default(LevelFilter::INFO)
    });
    tracing_subscriber::registry().with(tracing_subscriber::fmt::layer()).with(filter).init();
    let mailer = Mailer::from_env()?;
    let pool = PgPool::connect(&env::var("DATABASE_URL").context("set DATABASE_URL")?).await?;
    sqlx::raw_sql(TABLES).execute(&pool).await?;
    idempotent_runtime::migrate(&pool).await?;
    tokio::spawn(idempotent_runtime::purge_every(pool.clone(), Duration::from_hours(1)));

    let shutdown = shutdown_on_signal()?;
    let worker = WorkerOptions::default()
        .pg_pool(pool.clone())
        .add_extension(mailer)
        .define_job::<SendReceipt>()
        .concurrency(CONCURRENT_MAILS)
        .local_queue(LocalQueueConfig::default().with_size(CONCURRENT_MAILS)) // drains a backlog without pausing
        .heartbeat_interval(Duration::from_secs(30)) // enables recovery of a killed worker's jobs
        .on(JobRecovery, |_| async { JobRecoveryResult::FailWithBackoff }) // counts a crash as an attempt
        .listen_os_shutdown_signals(false) // would override `nohup`, and stop at the SIGPIPE of a client that hangs up
        .shutdown_signal(shutdown.clone().cancelled_owned())
        .shutdown_grace_period(GRACE_PERIOD)
        .init() // creates the queue's schema
        .await?;

    let address = env::var("LISTEN").unwrap_or_else(|_| "127.0.0.1:3000".to_owned());
    let listener = TcpListener::bind(&address).await?;
    println!("listening on {address}");
    let work = async {
        // The worker returns after a shutdown, and can fail if it loses the database, so run this under a supervisor.
        let result = worker.run().await;
        shutdown.cancel();
        result
    };
    let (result, ()) = tokio::join!(work, serve(listener, pool, shutdown.clone()));
    Ok(result?)
}
