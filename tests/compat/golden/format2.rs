//! The handlers and messages that wrote `fixtures/format1` and `fixtures/format2`.

use idempotent_runtime::{Database, KeyPart, Outcome, UnixMillis, idempotent};
use serde::{Deserialize, Serialize};
use sqlx::{Pool, Transaction};
use uuid::Uuid;

/// The time of the last stored event of `observe`.
pub(crate) const OBSERVED_AT: UnixMillis = UnixMillis(1_760_000_000_123);
/// An integer position that looks like a time in nanoseconds, as Snowflake ids do.
pub(crate) const SNOWFLAKE: i64 = 1_760_000_000_123_000_000;

#[derive(KeyPart)]
struct OrderId(Uuid);

#[derive(KeyPart)]
enum Kind {
    #[key_part("paid-out")]
    PaidOut,
}

pub(crate) struct Payment {
    pub(crate) id: &'static str,
    pub(crate) cents: i64,
    pub(crate) note: Option<&'static str>,
}

pub(crate) const PAYMENTS: [Payment; 2] = [
    Payment { id: "pay_1", cents: 100, note: Some("Zoë's \"café\" 1/2 \\ 🦀") },
    Payment { id: "pay_2", cents: i64::MIN, note: None },
];

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) cents: i64,
    pub(crate) note: Option<String>,
}

#[idempotent(key = "{id}", retention = "36500d")]
pub(crate) async fn plain<DB: Database>(_tx: &mut Transaction<'_, DB>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", retention = "1s")]
pub(crate) async fn short_lived<DB: Database>(_tx: &mut Transaction<'_, DB>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "order-{id}:{kind}/{{{line}}}", consumer = "shop.ship", sender = "{tenant}", retention = "36500d")]
async fn ship<DB: Database>(
    _tx: &mut Transaction<'_, DB>,
    tenant: &str,
    id: OrderId,
    kind: Kind,
    line: i32,
) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(
    key = "{cmd.id}",
    sender = "stripe",
    fingerprint = "{cmd.cents}/{cmd.note}",
    replay,
    retention = "36500d",
    allow(replay_without_sender)
)]
pub(crate) async fn pay<DB: Database>(_tx: &mut Transaction<'_, DB>, cmd: &Payment) -> sqlx::Result<Receipt> {
    Ok(Receipt { cents: cmd.cents, note: cmd.note.map(str::to_owned) })
}

#[idempotent(key = "{id}", each = "id in ids", retention = "36500d")]
pub(crate) async fn import<DB: Database>(_tx: &mut Transaction<'_, DB>, ids: Vec<u32>) -> sqlx::Result<Vec<u32>> {
    Ok(ids)
}

#[idempotent(sequence(entity = "{topic}/0", number = "offset"))]
pub(crate) async fn consume<DB: Database>(_tx: &mut Transaction<'_, DB>, topic: &str, offset: i64) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", sequence(entity = "{sensor}", number = "at", ties = "skip"), retention = "36500d")]
pub(crate) async fn observe<DB: Database>(
    _tx: &mut Transaction<'_, DB>,
    id: &str,
    sensor: &str,
    at: UnixMillis,
) -> sqlx::Result<()> {
    Ok(())
}

/// Delivers every message of the fixtures, and returns the label of each outcome.
pub(crate) async fn deliver_all<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<Vec<&'static str>> {
    let mut outcomes = Vec::new();
    let (longest, hashed, hashed_once_encoded) = ("k".repeat(255), "k".repeat(256), "é".repeat(50));
    for id in ["evt_1", "EVT_1", "evt_1 ", "it's\\100%\0🦀", &longest, &hashed, &hashed_once_encoded] {
        outcomes.push(plain(pool, id).await?.as_str());
    }
    outcomes.push(short_lived(pool, "expired").await?.as_str());
    for tenant in ["acme inc", &"t".repeat(129)] {
        let id = OrderId(Uuid::from_u128(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef));
        outcomes.push(ship(pool, tenant, id, Kind::PaidOut, -1).await?.as_str());
    }
    for payment in &PAYMENTS {
        outcomes.push(pay(pool, payment).await?.as_str());
    }
    outcomes.extend(import(pool, vec![1, 2]).await?.outcomes.iter().map(Outcome::as_str));
    outcomes.push(consume(pool, "eu/orders", 41).await?.as_str());
    outcomes.push(consume(pool, "posts", SNOWFLAKE).await?.as_str());
    outcomes.push(observe(pool, "reading_1", "boiler", OBSERVED_AT).await?.as_str());
    Ok(outcomes)
}
