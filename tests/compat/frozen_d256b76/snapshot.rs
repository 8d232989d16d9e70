//! The text of `testing::stored`, which users keep in snapshots.

use idempotent_runtime::{Database, UnixSeconds, idempotent, migrate, testing};
use sqlx::{Pool, Transaction};

const SNAPSHOT: &str = r"claim consumer=snapshot.pay sender=eu%20west key=%C3%A9 fingerprint=44136fa3bfee0ac3f5e1420e9d3a19a00e46aac798451f0febdca52920faaddf
claim consumer=snapshot.pay sender=stripe key=evt_1 fingerprint=44136fa3bfee0ac3f5e1420eae1d48887544976efea46a48eb5d85a6eeb4d306
claim consumer=snapshot.update key=a\x5cb
position consumer=snapshot.consume sender=eu entity=orders number=-1
position consumer=snapshot.update entity=order-7 number=1760000000000000
";

#[idempotent(consumer = "snapshot.pay", key = "{id}", sender = "{sender}", fingerprint = "{cents}", replay)]
async fn pay<DB: Database>(tx: &mut Transaction<'_, DB>, sender: &str, id: &str, cents: i64) -> sqlx::Result<i64> {
    Ok(cents)
}

#[idempotent(consumer = "snapshot.update", key = "{id}", sequence(entity = "order-{order}", number = "time"))]
async fn update<DB: Database>(tx: &mut Transaction<'_, DB>, id: &str, order: u64, time: UnixSeconds) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(consumer = "snapshot.consume", sender = "eu", sequence(entity = "{topic}", number = "offset"))]
async fn consume<DB: Database>(tx: &mut Transaction<'_, DB>, topic: &str, offset: i64) -> sqlx::Result<()> {
    Ok(())
}

pub(crate) async fn run<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    migrate(pool).await?;
    assert_eq!(testing::stored(pool).await?, "");

    update(pool, r"a\b", 7, UnixSeconds(1_760_000_000)).await?;
    pay(pool, "stripe", "evt_1", 100).await?;
    pay(pool, "eu west", "é", 200).await?;
    consume(pool, "orders", -1).await?;
    let text: String = testing::stored::<DB>(pool).await?;
    assert_eq!(text, SNAPSHOT);
    Ok(())
}
