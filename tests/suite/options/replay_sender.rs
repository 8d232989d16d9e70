//! A claim with a key is replayed only if it has a sender, or says that it needs none.

use idempotent_runtime::{Claim, Outcome, idempotent, join_replay, replay};
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::paths::{Path, assert_is_misuse};
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World};

const REPLAYING: [Path; 3] = [Path::Replay, Path::JoinReplay, Path::ReplayBatch];
const REFUSAL: &str = "`.allow_replay_without_sender()`";

#[idempotent(key = "{id}", replay, allow(replay_without_sender))]
async fn allowed_to_replay(_tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<u8> {
    Ok(1)
}

#[idempotent(key = "{id}")]
async fn not_replaying(tx: &mut Transaction<'_, Db>, id: &str, #[claim] claim: &Claim) -> sqlx::Result<Outcome<u8>> {
    join_replay(tx, claim, async |_| Ok(1)).await
}

fn without_sender(key: &str) -> Claim {
    Claim::new("tests", key).unwrap()
}

#[tokio::test]
async fn a_claim_without_a_sender_is_refused() {
    let world = World::new().await;
    for claim in [
        without_sender("m"),
        without_sender("m").fingerprint(1),
        without_sender("m").sequence("order", 1).consecutive_from(1),
        Claim::of("tests.not_replaying", &[("id", &"m")]).unwrap(),
    ] {
        assert_is_misuse(&world, &REPLAYING, &claim, REFUSAL).await;
    }
    let error = not_replaying(&world.pool, "m").await.unwrap_err();
    assert!(error.to_string().contains(REFUSAL), "{error}");
}

#[tokio::test]
async fn a_sender_or_the_call_allows_it() {
    let world = World::new().await;
    for path in REPLAYING {
        let key = format!("{path:?}");
        for claim in [without_sender(&key).sender("alice"), without_sender(&key).allow_replay_without_sender()] {
            assert_eq!(path.deliver(&world, &claim).await, "processed", "{claim:?}");
            assert_eq!(path.deliver(&world, &claim).await, "replayed", "{claim:?}");
        }
    }
}

#[tokio::test]
async fn the_call_changes_nothing_that_identifies_the_message() {
    let world = World::new().await;
    let allowed = without_sender("m").allow_replay_without_sender();
    assert_eq!(Path::Single.deliver(&world, &without_sender("m")).await, "processed");
    assert_eq!(Path::Replay.deliver(&world, &allowed).await, "duplicate");
    assert_eq!(allowed.idempotency_key("charge"), without_sender("m").idempotency_key("charge"));
}

#[tokio::test]
async fn the_claim_of_a_handler_with_replay_needs_no_call() {
    let world = World::new().await;
    let claim = Claim::of("tests.allowed_to_replay", &[("id", &"m")]).unwrap();
    replay(&world.pool, &claim, async |_| Ok::<_, sqlx::Error>(7)).await.unwrap();
    assert_eq!(allowed_to_replay(&world.pool, "m").await.unwrap(), Outcome::Replayed(7));
}

#[tokio::test]
async fn in_a_batch_only_that_message_fails_and_a_blank_sender_is_still_a_missing_key() {
    let world = World::new().await;
    let claims = [without_sender("a").sender("alice"), without_sender("b"), without_sender("c").sender(" ")];
    let results = Path::ReplayBatch.results(&world.pool, &claims, async |_: &mut Tx<'_>, _| Ok(())).await.unwrap();
    assert_eq!(labels(&results), ["processed", "failed", "MissingKey"]);
}
