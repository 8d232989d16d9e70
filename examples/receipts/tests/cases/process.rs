//! Settings, shutdown, and two instances at once.

use servers::eventually;

use super::shop::{LAUNCH, Relay, Shop, Webhook, event, instance};

#[tokio::test]
async fn an_invalid_setting_is_named_in_the_error() {
    for (name, value) in [("SMTP_TIMEOUT_MS", "0"), ("SMTP_TIMEOUT_MS", "10s"), ("SMTP_PORT", "smtp")] {
        let mut service = Shop::new(Relay::Accepts).await.service.env(name, value);
        service.start();
        assert!(!service.wait().await.success());
        assert_eq!(service.count(name), 1);
    }
}

#[tokio::test]
async fn sigterm_ends_the_process_once_the_relay_has_confirmed_its_mail() {
    let mut shop = Shop::start(Relay::Stalls).await;
    shop.webhook.pay(1).await;
    shop.relay.wait_for_mails(1).await;
    shop.service.signal("TERM").await;
    shop.service.wait_for("shutdown requested", 1).await;
    shop.webhook.wait_until_closed().await;

    shop.relay.set(Relay::Accepts);
    assert!(shop.service.wait().await.success());
    shop.assert_done(&[1], &[1]).await;
}

#[tokio::test]
async fn sigterm_ends_the_process_and_keeps_the_job_if_the_relay_hangs() {
    let mut shop = Shop::start(Relay::Stalls).await;
    shop.webhook.pay(1).await;
    shop.relay.wait_for_mails(1).await;
    shop.service.signal("TERM").await;
    assert_eq!(shop.service.wait().await.code(), Some(1));
    assert_eq!(shop.service.count("the shutdown timed out"), 1);
    assert_eq!(shop.count("receipts WHERE queue = 'pending'").await, 1);
}

#[tokio::test]
async fn a_signal_under_a_backlog_resends_nothing_and_leaves_no_job_leased() {
    const SHUTDOWNS: usize = 40;
    const BACKLOG: i64 = 100;
    let mut shop = Shop::start(Relay::Accepts).await;
    shop.service.terminate().await;

    let mut amounts = Vec::new();
    for signal in ["TERM", "INT", "HUP"].into_iter().cycle().take(SHUTDOWNS) {
        for _ in shop.count("receipts").await..BACKLOG {
            let cents = amounts.last().unwrap_or(&0) + 1;
            shop.execute(&format!("INSERT INTO receipts (email, cents) VALUES ('ada@example.com', {cents})")).await;
            amounts.push(cents);
        }
        let sent = shop.relay.mails().len();
        shop.service.start_until("listening").await;
        shop.relay.wait_for_mails(sent + 1).await;
        shop.service.signal(signal).await;
        let status = shop.service.wait().await;
        assert_eq!(shop.count("receipts WHERE attempt > 1").await, 0, "SIG{signal} left a job unfinished");
        assert!(status.success(), "{status}");
    }
    shop.service.start_until("listening").await;
    shop.assert_done(&[], &amounts).await;
}

#[tokio::test]
async fn sighup_stops_nothing_under_nohup() {
    let mut shop = Shop::launched_by(r#"exec nohup "$0""#, Relay::Accepts).await;
    shop.service.start_until("listening").await;
    shop.service.signal("HUP").await;
    shop.webhook.pay(1).await;
    shop.assert_done(&[1], &[1]).await;
    assert_eq!(shop.service.count("shutdown requested"), 0);
    shop.service.terminate().await;
}

/// Delivers a payment as a provider does: again while the service is busy with another delivery of it.
async fn deliver(webhook: &Webhook, cents: i64) {
    eventually("the payment is acknowledged", async || match webhook.post(event(cents)).await {
        Some(200) => true,
        Some(503) => false,
        status => panic!("unexpected status: {status:?}"),
    })
    .await;
}

#[tokio::test]
async fn two_instances_start_together_and_send_each_mail_once() {
    let mut shop = Shop::new(Relay::Stalls).await;
    let (mut second, second_webhook) = instance(LAUNCH, &shop.database, &shop.relay);
    shop.service.start();
    second.start_until("listening").await;
    shop.service.wait_for("listening", 1).await;

    let amounts: Vec<_> = (1..=60).collect();
    for &cents in &amounts {
        tokio::join!(deliver(&shop.webhook, cents), deliver(&second_webhook, cents));
        if cents == 20 {
            // Each instance has eight slots, so both now hold jobs. The other deliveries compete with their workers.
            shop.relay.wait_for_mails(9).await;
            shop.relay.set(Relay::Accepts);
        }
    }
    shop.assert_done(&amounts, &amounts).await;
    shop.service.terminate().await;
    second.terminate().await;
}
