//! The text of `testing::stored`, which users keep in snapshots, and the edits that it catches.

use std::assert_matches;
use std::time::Duration;

use idempotent_runtime::{
    Claim, Error, Outcome, Ties, UnixSeconds, catalog, deliver, deliver_each, idempotent, replay, testing,
};
use serde_json::{Value, json};
use sqlx::Transaction;

use crate::suite::harness::{World, claim, record};
use crate::{Db, KEY};

async fn store(world: &World, claim: Claim) -> sqlx::Result<Outcome<()>> {
    deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await
}

async fn stored(world: &World) -> String {
    testing::stored(&world.pool).await.unwrap()
}

/// Never change the expected text: users' snapshots would fail.
#[tokio::test]
async fn the_text_keeps_its_form() {
    let world = World::new().await;
    assert_eq!(stored(&world).await, "");

    for claim in [
        Claim::in_sequence("tests.stream", ("orders", 0), i64::MAX).unwrap(),
        Claim::in_sequence("tests.stream", "a b", i64::MIN).unwrap().sender("eu"),
        claim("evt_2").sender("stripe").sequence("order-7", UnixSeconds(1_760_000_000)).ties(Ties::Skip),
        claim("evt_10").sender("stripe").fingerprint("content"),
        claim("a").retention(Duration::ZERO),
        claim("B"),
        claim("_"),
        claim("\u{e9} \0\n'\"\\|=%"),
        claim(&"x".repeat(256)),
        Claim::new("idempotent", 1).unwrap().sender("sync"),
    ] {
        assert!(store(&world, claim).await.unwrap().is_processed());
    }
    replay(&world.pool, &claim("replayed"), async |_| Ok::<_, sqlx::Error>("a response".to_owned())).await.unwrap();

    let expected = r#"claim consumer=idempotent sender=sync key=1
claim consumer=tests key=%C3%A9%20%00%0A'"\x5c|=%25
claim consumer=tests key=%sha256:85e62acd750c4eb56b7b6a1d66dca5bfaac5f062608a1a893410d0288936c09a
claim consumer=tests key=B
claim consumer=tests key=_
claim consumer=tests key=a
claim consumer=tests key=replayed
claim consumer=tests sender=stripe key=evt_10 fingerprint=d5312ed139e9ac845f22357d822bac1444730fbdb6016d3ec9432297b9ec9f73
claim consumer=tests sender=stripe key=evt_2
position consumer=tests sender=stripe entity=order-7 number=1760000000000000
position consumer=tests.stream entity=orders:0 number=9223372036854775807
position consumer=tests.stream sender=eu entity=a%20b number=-9223372036854775808
"#;
    assert_eq!(stored(&world).await, expected);
}

#[tokio::test]
async fn duplicates_stale_messages_and_failures_add_nothing() {
    let world = World::new().await;
    let message = |key, number: i64| claim(key).sequence("order", number);
    store(&world, message("new", 2)).await.unwrap();
    let before = stored(&world).await;

    assert_eq!(store(&world, message("new", 2)).await.unwrap(), Outcome::Duplicate);
    assert_eq!(store(&world, message("old", 1)).await.unwrap(), Outcome::Stale);
    let failing = async |_: &mut Transaction<'_, Db>| Err::<(), _>(sqlx::Error::RowNotFound);
    deliver(&world.pool, &message("failed", 3), failing).await.unwrap_err();
    // What a session under `READ UNCOMMITTED` can see of a duplicate on MySQL.
    insert(&world, "'idempotent', 'sync', '1'").await;
    assert_eq!(stored(&world).await, before);
}

#[tokio::test]
async fn every_claim_is_listed_and_the_call_can_be_spawned() {
    let world = World::new().await;
    let messages = (0..1100).map(|id| (claim(&id.to_string()), ())).collect();
    deliver_each(&world.pool, messages, async |tx, _| record(tx, "m").await).await.unwrap();
    let pool = world.pool.clone();
    let text = tokio::spawn(async move { testing::stored(&pool).await }).await.unwrap().unwrap();
    assert_eq!(text.lines().count(), 1100);
    assert!(text.lines().is_sorted());
}

async fn insert(world: &World, primary_key: &str) {
    let columns = format!("consumer, sender, {KEY}, processed_at, expires_at, token");
    let values = format!("{primary_key}, '2001-01-01', '2001-01-01', 0");
    world.run(&format!("INSERT INTO processed_messages ({columns}) VALUES ({values})")).await;
}

#[tokio::test]
async fn an_imported_row_cannot_pass_for_another() {
    let world = World::new().await;
    store(&world, claim("a b")).await.unwrap();
    insert(&world, "'tests', '', 'a b'").await;
    insert(&world, "'tests', 's key=k\n', 'c'").await;
    let expected = r"claim consumer=tests key=a%20b
claim consumer=tests key=a\x20b
claim consumer=tests sender=s\x20key=k\x0a key=c
";
    assert_eq!(stored(&world).await, expected);
}

#[tokio::test]
async fn a_missing_table_is_reported() {
    for table in ["processed_messages", "processed_messages_positions"] {
        let world = World::new().await;
        world.run(&format!("DROP TABLE {table}")).await;
        let error = testing::stored(&world.pool).await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
    }
}

/// Defines one handler with the given types. Each version needs a name of its own, because they share a program.
macro_rules! version {
    ($name:ident, $id:ty, $created:ty, $body:ty) => {
        #[idempotent(
            key = "{id}",
            fingerprint = "{body}",
            sequence(entity = "{order}", number = "created", ties = "skip")
        )]
        async fn $name(
            tx: &mut Transaction<'_, Db>,
            id: $id,
            order: u8,
            created: $created,
            body: $body,
        ) -> sqlx::Result<()> {
            record(tx, "m").await
        }
    };
}

version!(as_deployed, &str, i64, &[u8]);
version!(with_owned_fields, String, u32, &str);
version!(with_unix_seconds, &str, UnixSeconds, &[u8]);
version!(with_a_binary_key, &[u8], i64, &[u8]);
version!(with_a_json_body, &str, i64, &Value);

#[tokio::test]
async fn edits_that_the_catalog_misses_change_the_text() {
    const BODY: &str = r#"{"cents":500}"#;
    let world = World::new().await;
    let pool = &world.pool;
    as_deployed(pool, "evt_1", 7, 1000, BODY.as_bytes()).await.unwrap();
    with_owned_fields(pool, "evt_1".to_owned(), 7, 1000, BODY).await.unwrap();
    with_unix_seconds(pool, "evt_1", 7, UnixSeconds(1000), BODY.as_bytes()).await.unwrap();
    with_a_binary_key(pool, b"evt_1", 7, 1000, BODY.as_bytes()).await.unwrap();
    with_a_json_body(pool, "evt_1", 7, 1000, &json!({"cents": 500})).await.unwrap();

    let (stored, catalog) = (stored(&world).await, catalog().to_string());
    let lines_of = |text: &str, name: &str| -> Vec<String> {
        text.lines().filter(|line| line.contains(name)).map(|line| line.replace(name, "handler")).collect()
    };
    let deployed = lines_of(&stored, "as_deployed");
    assert_eq!(lines_of(&stored, "with_owned_fields"), deployed);

    for (edit, changed_field) in
        [("with_unix_seconds", "number="), ("with_a_binary_key", "key="), ("with_a_json_body", "fingerprint=")]
    {
        assert_eq!(lines_of(&catalog, edit), lines_of(&catalog, "as_deployed"));
        let (deployed, edited) = (deployed.join(" "), lines_of(&stored, edit).join(" "));
        let changed: Vec<_> = deployed.split(' ').zip(edited.split(' ')).filter(|(old, new)| old != new).collect();
        assert_matches!(changed[..], [(field, _)] if field.starts_with(changed_field), "{edit}: {changed:?}");
    }
}
