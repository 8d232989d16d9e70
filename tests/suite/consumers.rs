//! G6: two handlers of one program with one consumer name are refused before they run.

use idempotent_runtime::{Claim, Error, Outcome, UnixSeconds, catalog, deliver, idempotent};
use sqlx::Transaction;

use crate::Db;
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
    use idempotent_runtime::{KeyPart, UnixSeconds, idempotent};
    use sqlx::Transaction;

    use crate::Db;
    use crate::suite::harness::record;

    #[idempotent(key = "{id}", consumer = "tests.shared")]
    pub(super) async fn send_receipt(tx: &mut Transaction<'_, Db>, id: u64) -> sqlx::Result<()> {
        record(tx, "receipt").await
    }

    /// One function for many types.
    #[idempotent(key = "{id}")]
    pub(super) async fn generic<T: KeyPart>(tx: &mut Transaction<'_, Db>, id: T) -> sqlx::Result<()> {
        record(tx, "generic").await
    }

    pub(super) struct Order {
        pub(super) id: u64,
        pub(super) version: i64,
        pub(super) changed: UnixSeconds,
    }

    #[idempotent(
        key = "{order.id}/{order.version}",
        consumer = "catalog.update",
        sender = "shop",
        retention = "30d",
        occurred_at = "order.changed",
        sequence(entity = "{order.id}", number = "order.version"),
        fingerprint = "{order.version}",
        replay
    )]
    pub(super) async fn update(tx: &mut Transaction<'_, Db>, order: Order) -> sqlx::Result<i64> {
        record(tx, "update").await.map(|()| order.version)
    }

    #[idempotent(key = "{id}", consumer = "catalog.note", each = "id in ids")]
    pub(super) async fn note(tx: &mut Transaction<'_, Db>, ids: Vec<u64>) -> sqlx::Result<usize> {
        record(tx, "note").await.map(|()| ids.len())
    }
}

#[tokio::test]
async fn handlers_with_one_name_are_refused() {
    let world = World::new().await;
    let claim = Claim::new("tests.shared", 1).unwrap();
    for refused in [
        billing::grant_credit(&world.pool, 1).await,
        mail::send_receipt(&world.pool, 1).await,
        deliver(&world.pool, &claim, async |tx| record(tx, "by hand").await).await,
    ] {
        let refused = refused.unwrap_err();
        assert!(matches!(Error::find(&refused), Some(Error::ConsumerCollision { .. })), "{refused}");
        let text = Error::find(&refused).unwrap().to_string();
        assert!(text.contains("consumers::billing::grant_credit"), "{text}");
        assert!(text.contains("consumers::mail::send_receipt"), "{text}");
    }
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}

/// Both are on one line, and have one path.
#[tokio::test]
async fn handlers_of_one_macro_are_refused() {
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
    for refused in deliver_each!(&world.pool, u8 u16) {
        let refused = refused.unwrap_err();
        assert!(matches!(Error::find(&refused), Some(Error::ConsumerCollision { .. })), "{refused}");
    }
}

#[tokio::test]
async fn a_generic_handler_is_one_handler() {
    let world = World::new().await;
    assert!(mail::generic(&world.pool, 1).await.unwrap().is_processed());
    assert!(mail::generic(&world.pool, "2").await.unwrap().is_processed());
}

#[tokio::test]
async fn a_name_has_at_most_128_characters() {
    let world = World::new().await;
    let name = |length| &*String::leak("n".repeat(length));
    let claim = Claim::new(name(128), 1).unwrap();
    assert!(deliver(&world.pool, &claim, async |tx| record(tx, "128").await).await.unwrap().is_processed());
    for refused in [name(129), "", "two words", "\u{e9}"] {
        let refused = Claim::new(refused, 1).unwrap_err();
        assert!(matches!(Error::find(&refused), Some(Error::InvalidConsumer { .. })), "{refused}");
    }
}

#[tokio::test]
async fn all_options_work_together() {
    let world = World::new().await;
    let update = async |version| {
        let changed = UnixSeconds(i64::MAX);
        mail::update(&world.pool, mail::Order { id: 1, version, changed }).await.unwrap()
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
        "| catalog.note |  | {id} |  |  | 7d | each = \"id in ids\" |",
        "| catalog.update | shop | {order.id}/{order.version} | {order.id} | {order.version} | 30d | \
         occurred_at = \"order.changed\", number = \"order.version\", replay |",
    ];
    assert_eq!(rows.collect::<Vec<_>>(), expected);
}
