//! The text of `testing::stored`, which users keep in snapshots.

use idempotent_runtime::{Database, UnixSeconds, idempotent, migrate, testing};
use sqlx::Transaction;

use crate::harness::{Engine, TestDb};

test_on_all_databases!(the_snapshot_keeps_its_text);

const SNAPSHOT: &str = r"claim consumer=snapshot.pay sender=eu%20west key=%C3%A9 fingerprint=44136fa3bfee0ac3f5e1420e9d3a19a00e46aac798451f0febdca52920faaddf
claim consumer=snapshot.pay sender=stripe key=evt_1 fingerprint=44136fa3bfee0ac3f5e1420eae1d48887544976efea46a48eb5d85a6eeb4d306
claim consumer=snapshot.update key=a\x5cb
position consumer=snapshot.consume sender=eu entity=orders number=-1
position consumer=snapshot.update entity=order-7 number=1760000000000000
";

#[idempotent(consumer = "snapshot.pay", key = "{id}", sender = "{sender}", fingerprint = "{cents}", replay)]
async fn pay<DB: Database>(_tx: &mut Transaction<'_, DB>, sender: &str, id: &str, cents: i64) -> sqlx::Result<i64> {
    Ok(cents)
}

#[idempotent(
    consumer = "snapshot.update",
    key = "{id}",
    sequence(entity = "order-{order}", number = "time", ties = "skip")
)]
async fn update<DB: Database>(
    _tx: &mut Transaction<'_, DB>,
    id: &str,
    order: u64,
    time: UnixSeconds,
) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(consumer = "snapshot.consume", sender = "eu", sequence(entity = "{topic}", number = "offset"))]
async fn consume<DB: Database>(_tx: &mut Transaction<'_, DB>, topic: &str, offset: i64) -> sqlx::Result<()> {
    Ok(())
}

async fn the_snapshot_keeps_its_text<DB: Engine>() {
    let db = TestDb::<DB>::empty().await;
    migrate(&db.pool).await.unwrap();
    assert_eq!(testing::stored(&db.pool).await.unwrap(), "");

    update(&db.pool, r"a\b", 7, UnixSeconds(1_760_000_000)).await.unwrap();
    pay(&db.pool, "stripe", "evt_1", 100).await.unwrap();
    pay(&db.pool, "eu west", "é", 200).await.unwrap();
    consume(&db.pool, "orders", -1).await.unwrap();
    assert_eq!(testing::stored(&db.pool).await.unwrap(), SNAPSHOT);
}
