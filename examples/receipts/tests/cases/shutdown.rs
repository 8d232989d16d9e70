//! A shutdown finishes the deliveries that have begun, and no client can keep it from ending.

use servers::eventually;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::provider::{HalfSent, answer, traffic};
use super::shop::{LAUNCH, Relay, Shop, event};
use crate::{COMMIT_EARLY, hold_after_commit};

#[tokio::test]
async fn sigterm_under_traffic_leaves_no_early_commit_without_its_letter() {
    check_each_early_commit_has_its_letter("TERM", "").await;
}

/// As after a terminal has closed, each write to the log fails.
#[tokio::test]
async fn sighup_under_traffic_leaves_no_early_commit_without_its_letter() {
    check_each_early_commit_has_its_letter("HUP", "> >(sed /listening/q) 2>&1").await;
}

async fn check_each_early_commit_has_its_letter(signal: &str, redirection: &str) {
    // No proxy fits in front of SQLite, so this runs a copy of the executable in which a statement is replaced.
    let directory = tempfile::tempdir().unwrap();
    let insert = "INSERT INTO payments (cents) VALUES (?)";
    let script = format!(
        r#"cd "$DIRECTORY" && LC_ALL=C sed 's/{insert}/{COMMIT_EARLY:0$}/' "$0" >copy && chmod +x copy
           {1} {redirection}"#,
        insert.len(),
        LAUNCH.replace("$0", "./copy"),
    );
    let mut shop = Shop::launched_by(&script, Relay::Accepts).await;
    shop.service = shop.service.env("DIRECTORY", directory.path());
    shop.service.start_until("listening").await;
    let address = shop.webhook.address.clone();
    let gate = hold_after_commit(&shop, directory.path()).await;

    let shut_down = async {
        eventually("the traffic has letters", async || shop.count("dead_letters").await >= 10).await;
        let late = HalfSent::start(&address, -3).await;
        let waiting = HalfSent::start(&address, -1).await.finish().await;
        let mut hung_up = HalfSent::start(&address, -2).await.finish().await;
        shop.wait_for_count("processed_messages WHERE `key` IN ('evt_-1', 'evt_-2')", 2).await;
        hung_up.shutdown().await.unwrap();
        answer(hung_up).await;

        shop.service.signal(signal).await;
        shop.webhook.wait_until_closed().await;
        let refusal = answer(late.finish().await).await;
        drop(gate);
        (refusal, answer(waiting).await, shop.service.wait().await)
    };
    let (refusal, answer, status) = tokio::select! {
        results = shut_down => results,
        never = traffic(&address, 1_000_000) => never,
        never = traffic(&address, 2_000_000) => never,
    };

    let letters = shop.letters().await;
    let claims = sqlx::query_scalar("SELECT CAST(`key` AS char) FROM processed_messages");
    let mut claims: Vec<String> = claims.fetch_all(&shop.pool).await.unwrap();
    claims.retain(|key| {
        let body = event(key["evt_".len()..].parse().unwrap());
        !letters.iter().any(|letter| letter.needs_repair && letter.body == body)
    });
    assert!(claims.is_empty(), "these claims have no letter: {claims:?}");
    assert_eq!(shop.count("processed_messages WHERE `key` = 'evt_-3'").await, 0, "a delivery began late");
    assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("dead letter"), "{answer}");
    assert!(refusal.starts_with("HTTP/1.1 503"), "{refusal}");
    assert!(status.success(), "{status}");
    assert_eq!(shop.count("receipts WHERE attempt > 1").await, 0, "a job was left unfinished");
}

#[tokio::test]
async fn idle_and_half_sent_connections_do_not_block_a_shutdown() {
    let mut shop = Shop::start(Relay::Accepts).await;
    let address = &shop.webhook.address;
    let _silent = TcpStream::connect(address).await.unwrap();
    let mut half_a_head = TcpStream::connect(address).await.unwrap();
    half_a_head.write_all(b"POST /web").await.unwrap();
    let _kept_alive = HalfSent::start(address, 1).await.finish().await;
    let _without_a_body = HalfSent::start(address, 2).await;
    shop.relay.wait_for_mails(1).await;

    shop.service.terminate().await;
    shop.assert_done(&[1], &[1]).await;
}
