//! What a handler can notice of sharing a transaction, compared with single deliveries, and the remedies.

use idempotent_runtime::{Claim, Isolation, Outcome, deliver};
use servers::FrozenClock;
use sqlx::Executor as _;

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::{Tx, World, claim};

fn values<T>(results: impl IntoIterator<Item = sqlx::Result<Outcome<T>>>) -> Vec<T> {
    results.into_iter().map(|result| result.unwrap().value().expect("the message did not run")).collect()
}

/// Posts `word`, and returns how many earlier posts `search` found for it.
async fn post(tx: &mut Tx<'_>, search: &'static str, word: &str) -> sqlx::Result<i64> {
    let found = sqlx::query_scalar(search).bind(word).fetch_one(&mut **tx).await?;
    sqlx::query("INSERT INTO posts (text) VALUES (?)").bind(word).execute(&mut **tx).await?;
    Ok(found)
}

#[tokio::test]
async fn full_text_search_misses_earlier_messages_and_a_comparison_finds_them() {
    const MATCH: &str = "SELECT count(*) FROM posts WHERE MATCH (text) AGAINST (? IN BOOLEAN MODE)";
    const EQUAL: &str = "SELECT count(*) FROM posts WHERE text = ?";
    const LIKE: &str = "SELECT count(*) FROM posts WHERE text LIKE concat('%', ?, '%')";

    let world = World::new().await;
    world.run("CREATE TABLE posts (id serial PRIMARY KEY, text text, FULLTEXT (text))").await;
    let _clock = FrozenClock::start();
    let claims = |word| (0..3).map(move |id| Claim::new("tests", (word, id)));

    let mut singly = Vec::new();
    for claim in claims("apple") {
        singly.push(deliver(&world.pool, &claim.unwrap(), async |tx| post(tx, MATCH, "apple").await).await);
    }
    assert_eq!(values(singly), [0, 1, 2]);

    for (search, word, found) in [(MATCH, "banana", [0, 0, 0]), (EQUAL, "cherry", [0, 1, 2]), (LIKE, "date", [0, 1, 2])]
    {
        let batch = deliver_batch(&world.pool, claims(word), async |tx, _| post(tx, search, word).await);
        assert_eq!(values(batch.await.unwrap()), found, "{search}");
    }
}

/// Reads the coupons, and returns whether another worker can then lock one.
async fn read_coupons(world: &World, tx: &mut Tx<'_>) -> sqlx::Result<bool> {
    assert_eq!(tx.fetch_all("SELECT id FROM coupons WHERE owner IS NULL").await?.len(), 3);
    let mut other_worker = world.pool.begin().await?;
    let reserve = "SELECT id FROM coupons WHERE owner IS NULL LIMIT 1 FOR UPDATE SKIP LOCKED";
    let coupon = other_worker.fetch_optional(reserve).await?;
    other_worker.rollback().await?;
    Ok(coupon.is_some())
}

#[tokio::test]
async fn a_plain_read_hides_rows_from_skip_locked_unless_it_is_read_committed() {
    let world = World::new().await;
    world.run("CREATE TABLE coupons (id bigint PRIMARY KEY, owner text)").await;
    world.run("INSERT INTO coupons (id) VALUES (1), (2), (3)").await;
    let _clock = FrozenClock::start();

    let default = ["a", "b", "c"].map(claim);
    let read_committed = ["d", "e", "f"].map(|key| claim(key).isolation(Isolation::ReadCommitted));
    for ([single, shared @ ..], is_free_in_a_batch) in [(default, false), (read_committed, true)] {
        let alone = deliver(&world.pool, &single, async |tx| read_coupons(&world, tx).await).await;
        assert_eq!(alone.unwrap(), Outcome::Processed(true), "{single:?}");
        let batch = deliver_batch(&world.pool, shared.map(Ok), async |tx, _| read_coupons(&world, tx).await);
        assert_eq!(values(batch.await.unwrap()), [is_free_in_a_batch; 2]);
    }
}
