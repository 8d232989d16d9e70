//! Consumer names and the catalog. Handlers that share a name are rejected before they run.

use std::assert_matches;
use std::time::SystemTime;

use idempotent_runtime::{Claim, Error, Outcome, catalog, deliver, idempotent};
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::batches::each_result;
use crate::suite::harness::{World, record};

mod billing {
    use idempotent_runtime::idempotent;
    use sqlx::Transaction;

    use crate::Db;
    use crate::suite::harness::record;

    #[idempotent(key = "{id}", consumer = "tests.shared")]
    pub(super) async fn grant_credit(tx: &mut Transaction<'_, Db>, id: u64) -> sqlx::Result<()> {
        record(tx, "credit").await
    }
}

mod mail {
    use std::time::SystemTime;

    use idempotent_runtime::{KeyPart, idempotent};
    use sqlx::Transaction;

    use crate::Db;
    use crate::suite::harness::record;

    #[idempotent(key = "{id}", consumer = "tests.shared")]
    pub(super) async fn send_receipt(tx: &mut Transaction<'_, Db>, id: u64) -> sqlx::Result<()> {
        record(tx, "receipt").await
    }

    #[idempotent(key = "{id}")]
    pub(super) async fn generic<T: KeyPart>(tx: &mut Transaction<'_, Db>, id: T) -> sqlx::Result<()> {
        record(tx, "generic").await
    }

    pub(super) struct Order {
        pub(super) id: u64,
        pub(super) version: i64,
        pub(super) status: &'static str,
        pub(super) changed: SystemTime,
    }

    #[idempotent(
        key = "{order.id}/{order.version}",
        consumer = "catalog.update",
        sender = "shop",
        retention = "30d",
        occurred_at = "order.changed",
        sequence(entity = "{order.id}", number = "order.version", ties = "skip"),
        fingerprint = "{order.version}/{order.status}",
        replay,
        allow(replay_without_sender)
    )]
    pub(super) async fn update(tx: &mut Transaction<'_, Db>, order: Order) -> sqlx::Result<i64> {
        record(tx, "update").await.map(|()| order.version)
    }

    #[idempotent(key = "{id}", consumer = "catalog.note", each = "id in ids")]
    pub(super) async fn note(tx: &mut Transaction<'_, Db>, ids: Vec<u64>) -> sqlx::Result<usize> {
        record(tx, "note").await.map(|()| ids.len())
    }

    #[idempotent(
        key = "{id}",
        consumer = "catalog.batch",
        sequence(entity = "{id}", number = "id", ties = "run"),
        isolation = "serializable",
        wait = "2s",
        batch(name = "remind_all", over = "id")
    )]
    pub(super) async fn remind(tx: &mut Transaction<'_, Db>, id: u64) -> sqlx::Result<()> {
        record(tx, "remind").await
    }

    #[idempotent(key = "{id}", consumer = "catalog.join", join)]
    #[expect(dead_code, reason = "the catalog also lists handlers that are never called")]
    async fn archive(tx: &mut Transaction<'_, Db>, id: u64) -> sqlx::Result<()> {
        record(tx, "archive").await
    }
}

#[tokio::test]
async fn handlers_that_share_a_name_are_rejected() {
    let world = World::new().await;
    let claim = Claim::new("tests.shared", 1).unwrap();
    for result in [
        billing::grant_credit(&world.pool, 1).await,
        mail::send_receipt(&world.pool, 1).await,
        deliver(&world.pool, &claim, async |tx| record(tx, "by hand").await).await,
    ] {
        let error = result.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::ConsumerCollision { .. }), "{error}");
        let text = Error::find(&error).unwrap().to_string();
        assert!(text.contains("consumers::billing::grant_credit"), "{text}");
        assert!(text.contains("consumers::mail::send_receipt"), "{text}");
        assert!(text.contains("idempotent_runtime::guide::changing"), "{text}");
    }
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}

/// Both handlers have the same path and line number.
#[tokio::test]
async fn handlers_from_one_macro_call_are_told_apart() {
    macro_rules! deliver_each {
        ($pool:expr, $($id:ty)*) => {[$({
            #[idempotent(key = "{id}")]
            async fn handle(tx: &mut Transaction<'_, Db>, id: $id) -> sqlx::Result<()> {
                record(tx, "handle").await
            }
            handle($pool, 1).await
        }),*]};
    }
    let world = World::new().await;
    for result in deliver_each!(&world.pool, u8 u16) {
        let error = result.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::ConsumerCollision { .. }), "{error}");
    }
}

#[tokio::test]
async fn a_generic_handler_does_not_collide_with_itself() {
    let world = World::new().await;
    assert!(mail::generic(&world.pool, 1).await.unwrap().is_processed());
    assert!(mail::generic(&world.pool, "2").await.unwrap().is_processed());
}

#[tokio::test]
async fn a_batch_function_does_not_collide_with_its_handler() {
    let world = World::new().await;
    assert!(mail::remind(&world.pool, 1).await.unwrap().is_processed());
    let results = each_result(mail::remind_all(&world.pool, &[1, 2]).await).unwrap();
    assert_matches!(results[..], [Ok(Outcome::Duplicate), Ok(Outcome::Processed(()))]);
    assert_eq!(world.effects().await, 2);
}

/// linkme panics on access if two slices of a program have the same name, even if one is empty.
#[linkme::distributed_slice]
static HANDLERS: [u8];

#[tokio::test]
async fn the_application_can_have_a_distributed_slice_named_handlers() {
    let world = World::new().await;
    assert!(mail::generic(&world.pool, 1).await.unwrap().is_processed());
    assert!(HANDLERS.is_empty());
}

#[tokio::test]
async fn a_name_has_at_most_128_characters() {
    let world = World::new().await;
    let name = |length| &*String::leak("n".repeat(length));
    let claim = Claim::new(name(128), 1).unwrap();
    assert!(deliver(&world.pool, &claim, async |tx| record(tx, "128").await).await.unwrap().is_processed());
    for invalid in [name(129), "", "two words", "\u{e9}"] {
        let error = Claim::new(invalid, 1).unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::InvalidConsumer { .. }), "{error}");
    }
}

#[tokio::test]
async fn all_options_work_together() {
    let world = World::new().await;
    let update = async |version| {
        let changed = SystemTime::now();
        mail::update(&world.pool, mail::Order { id: 1, version, status: "paid", changed }).await.unwrap()
    };
    assert_eq!(update(2).await, Outcome::Processed(2));
    assert_eq!(update(2).await, Outcome::Replayed(2));
    assert_eq!(update(1).await, Outcome::Stale);
    assert_eq!(mail::note(&world.pool, vec![1, 1]).await.unwrap().output, Some(1));
}

#[test]
fn the_catalog_shows_what_identifies_messages() {
    let rows = catalog().to_string();
    let rows = rows.lines().filter(|row| row.starts_with("| consumer |") || row.contains("| catalog."));
    let expected = [
        "| consumer | sender | key | sequence | fingerprint | retention | other options |",
        "| catalog.batch |  | {id} | {id} |  | kept | number = \"id\", ties = \"run\", isolation = \"serializable\", \
         wait = \"2s\", batch(name = \"remind_all\", over = \"id\") |",
        "| catalog.join |  | {id} |  |  | kept | join |",
        "| catalog.note |  | {id} |  |  | kept | each = \"id in ids\" |",
        "| catalog.update | shop | {order.id}/{order.version} | {order.id} | {order.version}/{order.status} | 30d | \
         occurred_at = \"order.changed\", number = \"order.version\", ties = \"skip\", replay |",
    ];
    assert_eq!(rows.collect::<Vec<_>>(), expected);
}
