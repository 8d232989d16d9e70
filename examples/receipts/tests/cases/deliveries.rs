//! Only a delivery that commits sends mail, and a dead letter can be run again.

use servers::eventually;

use super::shop::{Letter, Relay, Shop, event};
use crate::{FAIL, STALL, is_stalled};

#[tokio::test]
async fn a_duplicate_sends_nothing() {
    let shop = Shop::start(Relay::Accepts).await;
    shop.webhook.pay(1).await;
    assert_eq!(shop.webhook.answer(event(1)).await, "duplicate");
    shop.assert_done(&[1], &[1]).await;

    // The first job's row is gone by now.
    assert_eq!(shop.webhook.answer(event(1)).await, "duplicate");
    shop.assert_done(&[1], &[1]).await;
}

#[tokio::test]
async fn a_failed_delivery_sends_nothing() {
    let shop = Shop::start(Relay::Accepts).await;
    shop.execute(FAIL).await;
    assert_eq!(shop.webhook.post(event(1)).await, Some(500));
    shop.assert_done(&[], &[]).await;

    shop.execute("DROP TRIGGER fault").await;
    shop.webhook.pay(1).await;
    shop.assert_done(&[1], &[1]).await;
}

#[tokio::test]
async fn a_killed_delivery_sends_nothing() {
    let mut shop = Shop::start(Relay::Accepts).await;
    shop.execute(STALL).await;
    let (status, ()) = tokio::join!(shop.webhook.post(event(1)), async {
        eventually("the delivery has inserted its job", async || is_stalled(&shop.pool).await).await;
        shop.service.kill().await;
    });
    assert_eq!(status, None);
    shop.execute("DROP TRIGGER fault").await;
    shop.service.start_until("listening").await;
    shop.assert_done(&[], &[]).await;

    shop.webhook.pay(1).await;
    shop.assert_done(&[1], &[1]).await;
}

#[tokio::test]
async fn a_dead_letter_is_fixed_and_run_again() {
    let shop = Shop::start(Relay::Accepts).await;
    let broken = event(1).replace('@', " à ");
    for _ in 0..2 {
        assert_eq!(shop.webhook.answer(&broken).await, "dead letter");
    }
    let stored = shop.letters().await;
    assert_eq!(stored, [1, 2].map(|id| Letter { id, needs_repair: false, body: broken.clone() }));
    shop.assert_done(&[], &[]).await;

    // Both letters and the provider's own resend are one event.
    for (Letter { id, body, .. }, answer) in stored.into_iter().zip(["processed", "duplicate"]) {
        assert_eq!(shop.webhook.answer(body.replace(" à ", "@")).await, answer);
        shop.delete_letter(id).await;
        assert_eq!(shop.count("dead_letters").await, 2 - id);
        shop.assert_done(&[1], &[1]).await;
    }
    assert_eq!(shop.webhook.answer(event(1)).await, "duplicate");
    shop.assert_done(&[1], &[1]).await;
}

#[tokio::test]
async fn any_body_is_stored_as_a_dead_letter_or_refused() {
    let shop = Shop::start(Relay::Accepts).await;
    let blank_id = event(1).replace("evt_1", "");
    // The error quotes this amount, so both it and the body exceed MySQL's `text` and `blob`.
    let long_amount = format!(r#"{{"cents": "{}"}}"#, "💶".repeat(100_000));
    let bodies = [blank_id.as_bytes(), long_amount.as_bytes(), b"\0\xff'; --", b""];
    for body in bodies {
        assert_eq!(shop.webhook.answer(body).await, "dead letter");
    }
    let stored = sqlx::query_scalar::<_, Vec<u8>>("SELECT body FROM dead_letters ORDER BY id");
    assert!(stored.fetch_all(&shop.pool).await.unwrap() == bodies, "a body was changed");
    shop.service.assert_library_warned();

    shop.execute("DROP TABLE dead_letters").await;
    assert_eq!(shop.webhook.post(&blank_id).await, Some(500), "a letter that was not stored must be redelivered");
    shop.assert_done(&[], &[]).await;
}
