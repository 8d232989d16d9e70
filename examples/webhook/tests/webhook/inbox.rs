//! What happens to accepted deliveries under kills, failures, outages and upgrades.

use std::time::{Duration, Instant};

use reqwest::StatusCode;
use serde_json::json;
use servers::{Database, Proxy, Server};
use sqlx::PgPool;

use crate::receiver::{EVENT, INVALID_EVENT, Receiver, program, sign, status};

async fn redrive(database: &Database) -> String {
    let mut command = program(database).arg("redrive");
    command.start();
    assert!(command.wait().await.success());
    command.log()
}

#[tokio::test]
async fn each_delivery_has_one_effect_despite_kills() {
    const MESSAGES: u64 = 66;
    let mut receiver = Receiver::start(&Database::postgres().await, &[]).await;
    for delivery in 0..3 * MESSAGES {
        let number = delivery % MESSAGES;
        let id = format!("delivery-{number}");
        let body = match number {
            0..3 => INVALID_EVENT.to_owned(),
            3..6 => json!({ "sender": { "login": "nul\0" } }).to_string(),
            _ => json!({ "sender": { "login": format!("user-{}", number % 6) } }).to_string(),
        };
        if delivery % 11 == 5 {
            // The delay varies, so that some kills come before the response and some during the job.
            let request = tokio::spawn(receiver.request(&id, &sign(&body), &body).send());
            tokio::time::sleep(Duration::from_millis(delivery % 30)).await;
            receiver.service.kill().await;
            request.abort();
            receiver.service.start_until("listening on").await;
        }
        receiver.deliver(&id, &body).await;
    }
    receiver.wait_until_idle().await;

    let (failing, kills, effects) =
        (receiver.dead_letters().await.len(), receiver.service.kills(), receiver.effects().await);
    println!("{MESSAGES} messages, {failing} failing, {kills} kills, {effects} effects");
    assert_eq!((failing, kills, effects), (6, 18, 60));
    assert_eq!(receiver.activity().await, (0..6).map(|user| (format!("user-{user}"), 10)).collect());
}

#[tokio::test]
async fn failures_back_off_become_dead_letters_and_can_be_redriven() {
    let database = Database::postgres().await;
    let receiver = Receiver::start(&database, &[("MAX_ATTEMPTS", "2")]).await;
    // Every insert violates the foreign key. The sequence counts the attempts, since it is not rolled back.
    receiver
        .execute(
            "CREATE TABLE users (login text PRIMARY KEY);
             ALTER TABLE activity ADD FOREIGN KEY (login) REFERENCES users, ADD attempt bigserial",
        )
        .await;
    let start = Instant::now();
    receiver.deliver("1", EVENT).await;
    receiver.deliver("2", EVENT).await;
    receiver.wait_until_idle().await;
    assert!(start.elapsed() > Duration::from_secs(2), "the retries did not back off");
    receiver.service.assert_library_warned();
    let counts: (i64, i64) = sqlx::query_as(
        "SELECT (SELECT last_value FROM activity_attempt_seq), count(*) FROM inbox WHERE last_error LIKE '%foreign key%'",
    )
    .fetch_one(&receiver.pool)
    .await
    .unwrap();
    assert_eq!(counts, (4, 2));

    receiver.execute("INSERT INTO users VALUES ('octocat')").await;
    receiver.deliver("1", EVENT).await;
    receiver.wait_until_idle().await;
    assert_eq!(receiver.dead_letters().await, ["2"]);
    assert!(redrive(&database).await.contains("redrove 1 deliveries"));
    receiver.wait_until_idle().await;
    assert!(receiver.dead_letters().await.is_empty());
    assert_eq!(receiver.effects().await, 2);
}

#[tokio::test]
async fn a_redrive_leaves_a_delivery_that_needs_a_repair_and_runs_the_others() {
    for ending in ["COMMIT   --", "ROLLBACK --"] {
        let database = Database::postgres().await;
        // The proxy makes the handler's statement end its transaction.
        let proxy = Proxy::start(database.url()).await;
        proxy.rewrite("INSERT INTO activity", &format!("{ending:20}"));
        let mut receiver = Receiver::start(&database, &[("DATABASE_URL", proxy.url())]).await;
        receiver.deliver("broken", EVENT).await;
        receiver.wait_until_idle().await;
        assert!(receiver.dead_letters().await.is_empty(), "{ending}");
        receiver.service.terminate().await;

        let receiver = Receiver::start(&database, &[]).await;
        receiver.execute("ALTER TABLE activity ADD CONSTRAINT closed CHECK (false)").await;
        receiver.deliver("other", EVENT).await;
        receiver.wait_until_idle().await;
        receiver.execute("ALTER TABLE activity DROP CONSTRAINT closed").await;
        // Neither GitHub's redelivery nor a redrive of that copy may run it.
        receiver.deliver("broken", EVENT).await;
        receiver.wait_until_idle().await;
        assert_eq!(receiver.effects().await, 0, "{ending}");
        redrive(&database).await;
        receiver.wait_until_idle().await;

        assert_eq!(receiver.effects().await, 1, "{ending}");
        let to_repair = sqlx::query_as(
            "SELECT key, payload FROM messages_to_repair WHERE consumer IN (SELECT consumer FROM processed_messages)",
        );
        let to_repair: Vec<(String, Vec<u8>)> = to_repair.fetch_all(&receiver.pool).await.unwrap();
        assert_eq!(to_repair, [("broken".to_owned(), EVENT.into())], "{ending}");
    }
}

#[tokio::test]
async fn a_job_that_was_killed_runs_again_without_a_redelivery() {
    let mut receiver = Receiver::start(&Database::postgres().await, &[]).await;
    let lock = receiver.pool.begin_with("BEGIN; LOCK activity").await.unwrap();
    receiver.deliver("1", EVENT).await;
    receiver.wait_until_blocked().await;
    receiver.service.kill().await;
    lock.rollback().await.unwrap();

    receiver.service.start_until("listening on").await;
    receiver.wait_until_idle().await;
    assert_eq!(receiver.effects().await, 1);
}

#[tokio::test]
async fn shutdown_waits_for_the_running_job() {
    let mut receiver = Receiver::start(&Database::postgres().await, &[]).await;
    let lock = receiver.pool.begin_with("BEGIN; LOCK activity").await.unwrap();
    receiver.deliver("1", EVENT).await;
    receiver.wait_until_blocked().await;
    receiver.service.signal("TERM").await;
    receiver.service.wait_for("shutting down", 1).await;
    lock.rollback().await.unwrap();

    assert!(receiver.service.wait().await.success());
    assert_eq!(receiver.effects().await, 1);
}

#[tokio::test]
async fn the_receiver_survives_a_database_restart() {
    let mut server = Server::own_postgres().await;
    let mut receiver = Receiver::start(&server.database().await, &[]).await;
    let lock = receiver.pool.begin_with("BEGIN; LOCK activity").await.unwrap();
    for number in 0..20 {
        receiver.deliver(&number.to_string(), EVENT).await;
    }
    receiver.wait_until_blocked().await;
    server.stop().await;
    drop(lock);
    assert_eq!(status(receiver.request("late", &sign(EVENT), EVENT)).await, StatusCode::SERVICE_UNAVAILABLE);
    receiver.service.wait_for("restarting the job worker", 1).await;

    server.restart().await;
    receiver.deliver("late", EVENT).await;
    receiver.wait_until_idle().await;
    assert_eq!(receiver.effects().await, 21);
    receiver.service.terminate().await;
}

#[tokio::test]
async fn rows_written_without_the_queue_are_picked_up() {
    let database = Database::postgres().await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    idempotent_runtime::migrate(&pool).await.unwrap();
    sqlx::raw_sql(
        r#"CREATE TABLE inbox (id text PRIMARY KEY, payload text NOT NULL, due_at timestamptz DEFAULT now());
           INSERT INTO inbox VALUES
               ('pending', '{"sender":{"login":"pending"}}', now()),
               ('postponed', '{"sender":{"login":"postponed"}}', now() + interval '1 minute'),
               ('processed', '{"sender":{"login":"processed"}}', now()),
               ('dead', '{}', NULL);
           INSERT INTO processed_messages (consumer, sender, key, expires_at, token)
           VALUES ('webhook.count_event', 'github', 'processed', now() + interval '1 day', 1)"#,
    )
    .execute(&pool)
    .await
    .unwrap();

    let receiver = Receiver::start(&database, &[]).await;
    receiver.wait_until_idle().await;
    // Runs the sweep now instead of at the next full minute.
    receiver
        .execute(
            r#"INSERT INTO inbox VALUES ('late', '{"sender":{"login":"late"}}');
               SELECT graphile_worker.add_job('sweep_inbox', 'null')"#,
        )
        .await;
    receiver.wait_until_idle().await;
    assert_eq!(receiver.activity().await, ["late", "pending", "postponed"].map(|login| (login.to_owned(), 1)).into());
    assert_eq!(receiver.dead_letters().await, ["dead"]);

    redrive(&database).await;
    receiver.wait_until_idle().await;
    assert!(receiver.dead_letters().await.is_empty());
}

#[tokio::test]
async fn a_job_that_keeps_killing_the_process_becomes_a_dead_letter() {
    let database = Database::postgres().await;
    let mut receiver = Receiver::start(&database, &[("MAX_ATTEMPTS", "2")]).await;
    let mut lock = receiver.pool.begin_with("BEGIN; LOCK activity").await.unwrap();
    receiver.deliver("1", EVENT).await;
    for _ in 0..2 {
        receiver.wait_until_blocked().await;
        receiver.service.kill().await;
        // Locking again waits for the killed handler's transaction to end.
        lock.rollback().await.unwrap();
        lock = receiver.pool.begin_with("BEGIN; LOCK activity").await.unwrap();
        receiver.execute("UPDATE graphile_worker._private_workers SET last_heartbeat_at = '2000-01-01'").await;
        receiver.service.start_until("listening on").await;
    }
    lock.rollback().await.unwrap();
    receiver.wait_until("SELECT count(*) = 0 FROM graphile_worker.jobs WHERE locked_at IS NOT NULL").await;
    receiver.execute("SELECT graphile_worker.add_job('sweep_inbox', 'null')").await;
    receiver.wait_until_idle().await;
    assert_eq!(receiver.dead_letters().await, ["1"]);
    assert_eq!(receiver.effects().await, 0);

    assert!(redrive(&database).await.contains("redrove 1 deliveries"));
    receiver.wait_until_idle().await;
    assert_eq!(receiver.effects().await, 1);
}

#[tokio::test]
async fn stalled_requests_and_jobs_time_out() {
    let mut receiver = Receiver::start(&Database::postgres().await, &[("TIMEOUT_MS", "3000")]).await;
    let mut lock = receiver.pool.begin_with("BEGIN; LOCK activity").await.unwrap();
    receiver.deliver("1", EVENT).await;
    receiver.wait_until_blocked().await;
    sqlx::query("LOCK inbox").execute(&mut *lock).await.unwrap();
    assert_eq!(status(receiver.request("2", &sign(EVENT), EVENT)).await, StatusCode::SERVICE_UNAVAILABLE);
    receiver.service.wait_for("timed out after 3s", 2).await;
    lock.rollback().await.unwrap();

    receiver.deliver("2", EVENT).await;
    receiver.wait_until_idle().await;
    assert_eq!(receiver.effects().await, 2);
}
