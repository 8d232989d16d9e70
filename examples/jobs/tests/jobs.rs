//! Runs the worker against PostgreSQL, which is also its queue. Every start queues the same 100 invoices.

use std::time::{Duration, Instant};

use servers::{PostgresFixture, Proxy, Service};

const READY: &str = "waiting for jobs";
const EFFECTS: &str = "SELECT count(*) FROM invoices";
const DONE: &str = "SELECT count(*) FROM apalis.jobs WHERE status = 'Done'";
const DEAD_LETTERS: &str = "SELECT count(*) FROM apalis.jobs WHERE status = 'Killed'";

async fn start_worker(database: &PostgresFixture, max_attempts: &str) -> Service {
    let mut worker = Service::new(env!("CARGO_BIN_EXE_jobs"))
        .arg("2026-10")
        .env("DATABASE_URL", database.server.url())
        .env("MAX_ATTEMPTS", max_attempts)
        .env("RETRY_DELAY_MS", "2000");
    worker.start_until(READY).await;
    worker
}

async fn enqueue(database: &PostgresFixture, payload: &str) {
    let insert = "INSERT INTO apalis.jobs (id, job_type, job) VALUES (apalis.generate_ulid(), 'invoices', $1)";
    sqlx::query(insert).bind(payload.as_bytes()).execute(&database.pool).await.unwrap();
}

fn invoice(customer: &str) -> String {
    format!(r#"{{"month":"2026-11","customer":"{customer}"}}"#)
}

async fn counts(database: &PostgresFixture, worker: &Service) -> String {
    let messages = database.number("SELECT count(*) FROM apalis.jobs").await;
    let failing = database.number(DEAD_LETTERS).await;
    let effects = database.number(EFFECTS).await;
    let counts = format!("{messages} messages, {failing} failing, {} kills, {effects} effects", worker.kills());
    println!("{counts}");
    counts
}

#[tokio::test]
async fn each_customer_gets_one_invoice_when_the_worker_is_killed() {
    let database = PostgresFixture::start().await;
    let mut worker = start_worker(&database, "25").await;
    for written in [5, 20, 40, 60, 80, 95] {
        database.wait_for(EFFECTS, written).await;
        worker.kill().await;
        worker.start_until(READY).await;
    }
    database.wait_for(DONE, 700).await;
    assert_eq!(counts(&database, &worker).await, "700 messages, 0 failing, 6 kills, 100 effects");
    assert_eq!(database.number("SELECT count(DISTINCT customer) FROM invoices").await, 100);
}

#[tokio::test]
async fn failing_jobs_back_off_become_dead_letters_and_can_be_redriven() {
    let database = PostgresFixture::start().await;
    let worker = start_worker(&database, "3").await;
    database.wait_for(DONE, 100).await;
    database.execute("ALTER TABLE invoices ADD FOREIGN KEY (customer) REFERENCES customers").await;

    let started = Instant::now();
    for payload in ["not JSON", "{}", &invoice(""), &invoice("unknown"), &invoice("cust_1")] {
        enqueue(&database, payload).await;
    }
    database.wait_for(DEAD_LETTERS, 4).await;
    assert!(started.elapsed() >= Duration::from_secs(6));
    assert_eq!(["retrying", "in 2s", "in 4s"].map(|text| worker.count(text)), [2, 1, 1]);
    worker.assert_library_warned();
    assert_eq!(counts(&database, &worker).await, "105 messages, 4 failing, 0 kills, 101 effects");

    database.execute("INSERT INTO customers VALUES ('unknown')").await;
    database.execute(include_str!("../redrive.sql")).await;
    database.wait_for(DONE, 102).await;
    database.wait_for(DEAD_LETTERS, 3).await;
    assert_eq!(counts(&database, &worker).await, "105 messages, 3 failing, 0 kills, 102 effects");
}

#[tokio::test]
async fn a_redrive_leaves_a_job_that_needs_a_repair_and_runs_the_others() {
    for ending in ["COMMIT   --", "ROLLBACK --"] {
        let database = PostgresFixture::start().await;
        let mut worker = start_worker(&database, "1").await;
        database.wait_for(DONE, 100).await;
        database.execute("ALTER TABLE invoices ADD CONSTRAINT closed CHECK (false) NOT VALID").await;
        enqueue(&database, &invoice("broken")).await;
        enqueue(&database, &invoice("other")).await;
        database.wait_for(DEAD_LETTERS, 2).await;
        database.execute("ALTER TABLE invoices DROP CONSTRAINT closed").await;
        worker.terminate().await;

        // A second job for one of those invoices ends its transaction.
        let proxy = Proxy::start(database.server.url()).await;
        proxy.rewrite("INSERT INTO invoices", &format!("{ending:20}"));
        let mut worker = worker.env("DATABASE_URL", proxy.url());
        worker.start_until(READY).await;
        enqueue(&database, &invoice("broken")).await;
        database.wait_for(DONE, 201).await;
        worker.terminate().await;

        database.execute(include_str!("../redrive.sql")).await;
        let _worker = start_worker(&database, "1").await;
        database.wait_for("SELECT count(*) FROM apalis.jobs WHERE status IN ('Done', 'Killed')", 303).await;
        let written = sqlx::query_scalar::<_, String>("SELECT customer FROM invoices WHERE month = '2026-11'");
        assert_eq!(written.fetch_all(&database.pool).await.unwrap(), ["other"], "{ending}");
        let select = "SELECT key FROM messages_to_repair WHERE consumer IN (SELECT consumer FROM processed_messages)";
        let to_repair = sqlx::query_scalar::<_, String>(select);
        assert_eq!(to_repair.fetch_all(&database.pool).await.unwrap(), ["invoice:2026-11:broken"], "{ending}");
    }
}

#[tokio::test]
async fn an_outage_causes_no_dead_letters_and_shutdown_finishes_running_jobs() {
    let mut database = PostgresFixture::start().await;
    let mut worker = start_worker(&database, "1").await;
    database.wait_for(DONE, 100).await;

    let _lock = database.block_writes("invoices").await;
    for number in 0..50 {
        enqueue(&database, &invoice(&format!("cust_{number}"))).await;
    }
    database.wait_for_blocked_write().await;
    database.server.stop().await;
    worker.wait_for("the job queue is unavailable", 1).await;
    database.server.restart().await;
    database.wait_for(DONE, 150).await;

    let lock = database.block_writes("invoices").await;
    enqueue(&database, &invoice("last")).await;
    database.wait_for_blocked_write().await;
    worker.shut_down_while_blocked("INT", lock).await;
    assert_eq!(database.number(DONE).await, 151);
    assert_eq!(counts(&database, &worker).await, "151 messages, 0 failing, 0 kills, 151 effects");
}

#[tokio::test]
async fn a_last_attempt_that_a_shutdown_interrupts_in_an_outage_is_repeated() {
    let database = PostgresFixture::start().await;
    let mut worker = start_worker(&database, "1").await;
    database.wait_for(DONE, 100).await;
    worker.terminate().await;

    // The next start's jobs are new again, and time out, while the queue can still record that.
    database.execute("DELETE FROM invoices; DELETE FROM processed_messages").await;
    let lock = database.block_writes("invoices").await;
    let mut worker = worker.env("TIMEOUT_MS", "2000");
    worker.start_until("the database is unavailable").await;
    worker.terminate().await;
    drop(lock);

    worker.start_until(READY).await;
    database.wait_for(DONE, 300).await;
    assert_eq!(counts(&database, &worker).await, "300 messages, 0 failing, 0 kills, 100 effects");
}

#[tokio::test]
async fn the_changelogs_step_frees_the_jobs_that_were_queued_with_a_limit() {
    let database = PostgresFixture::start().await;
    let mut worker = start_worker(&database, "1").await.env("TIMEOUT_MS", "2000");
    database.wait_for(DONE, 100).await;
    worker.terminate().await;
    let changelog = include_str!("../../../CHANGELOG.md");
    let remove_limits = changelog.split('`').find(|code| code.starts_with("UPDATE apalis.jobs")).unwrap();
    let has_limit = "UPDATE apalis.jobs SET max_attempts = 1 WHERE status = 'Pending'";

    // An outage interrupts the only attempt of one job before the step, and that of another after it.
    for (customer, takes_step) in [("before", false), ("after", true)] {
        enqueue(&database, &invoice(customer)).await;
        database.execute(has_limit).await;
        if takes_step {
            database.execute(remove_limits).await;
            database.execute(include_str!("../redrive.sql")).await;
        }
        let _lock = database.block_writes("invoices").await;
        worker.start_until("the database is unavailable").await;
        worker.terminate().await;
        let stranded = "SELECT count(*) FROM apalis.jobs WHERE status <> 'Done' AND attempts >= max_attempts";
        assert_eq!(database.number(stranded).await, usize::from(!takes_step));
        // Each start queues the month's invoices again.
        database.execute("DELETE FROM apalis.jobs WHERE position('2026-10' IN encode(job, 'escape')) > 0").await;
    }

    worker.start_until(READY).await;
    database.wait_for(DONE, 102).await;
    assert_eq!(counts(&database, &worker).await, "102 messages, 0 failing, 0 kills, 102 effects");
}

#[tokio::test]
async fn shutdown_finishes_the_running_jobs_when_every_slot_is_in_use() {
    let database = PostgresFixture::start().await;
    let mut worker = start_worker(&database, "25").await;
    database.wait_for(DONE, 100).await;

    let lock = database.block_writes("invoices").await;
    for number in 0..50 {
        enqueue(&database, &invoice(&format!("busy_{number}"))).await;
    }
    let fetched = "SELECT count(*) FROM apalis.jobs WHERE status IN ('Queued', 'Running')";
    database.wait_for(fetched, 4).await;
    // With jobs waiting, a worker that has sent two heartbeats since its last fetch has no free slot.
    let is_full = "
        SELECT count(*) FROM apalis.workers
        WHERE last_seen > (SELECT max(lock_at) FROM apalis.jobs WHERE status <> 'Done') + interval '2 seconds'";
    database.wait_for(is_full, 1).await;
    let running = database.number(fetched).await;
    worker.shut_down_while_blocked("TERM", lock).await;
    assert_eq!((database.number(DONE).await, database.number(EFFECTS).await), (100 + running, 100 + running));

    // This start queues the first 100 invoices again.
    worker.start_until(READY).await;
    database.wait_for(DONE, 250).await;
    assert_eq!(database.number("SELECT max(attempts) FROM apalis.jobs").await, 1);
    assert_eq!(database.number("SELECT count(DISTINCT (month, customer)) FROM invoices").await, 150);
    assert_eq!(counts(&database, &worker).await, "250 messages, 0 failing, 0 kills, 150 effects");
}

#[tokio::test]
async fn the_worker_wakes_up_after_an_empty_fetch_that_outlasts_its_heartbeat() {
    let database = PostgresFixture::start().await;
    let worker = start_worker(&database, "25").await;
    database.wait_for(DONE, 100).await;
    let slow_fetches = "
        CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(1.2); RETURN NULL; END';
        CREATE TRIGGER slow_fetch AFTER UPDATE ON apalis.jobs
            WHEN (current_query() LIKE '%get_jobs%') EXECUTE FUNCTION pause()";
    database.execute(slow_fetches).await;
    database.wait_for("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'", 1).await;

    enqueue(&database, &invoice("cust_1")).await;
    database.wait_for(EFFECTS, 101).await;
    assert_eq!(counts(&database, &worker).await, "101 messages, 0 failing, 0 kills, 101 effects");
}

#[tokio::test]
async fn an_invalid_setting_is_named_in_the_error() {
    for (name, value) in [("MAX_ATTEMPTS", "0"), ("MAX_ATTEMPTS", ""), ("RETRY_DELAY_MS", "1s"), ("TIMEOUT_MS", "-1")] {
        let mut worker = Service::new(env!("CARGO_BIN_EXE_jobs")).arg("2026-10").env(name, value);
        worker.start();
        assert!(!worker.wait().await.success());
        assert_eq!(worker.count(&format!("{name} must be a positive integer")), 1);
    }
}

#[tokio::test]
async fn a_job_that_keeps_killing_its_worker_becomes_a_dead_letter() {
    let database = PostgresFixture::start().await;
    let mut worker = start_worker(&database, "1").await;
    database.wait_for(DONE, 100).await;
    let _lock = database.block_writes("invoices").await;
    enqueue(&database, &invoice("fatal")).await;
    for _ in 0..4 {
        database.wait_for_blocked_write().await;
        worker.kill().await;
        database.execute("SELECT pg_terminate_backend(pid, 60000) FROM pg_locks WHERE relation = 'invoices'::regclass AND NOT granted").await;
        database.execute("UPDATE apalis.workers SET last_seen = now() - interval '1 minute'").await;
        worker.start_until(READY).await;
    }
    database.wait_for(DEAD_LETTERS, 1).await;
    assert_eq!(worker.count("it may be crashing the process"), 1);
    assert_eq!(counts(&database, &worker).await, "501 messages, 1 failing, 4 kills, 100 effects");
}
