//! `consecutive_from` with and without the attribute, and `position_of`.

use idempotent_runtime::{
    Claim, Database, Error, Outcome, Template, deliver, idempotent, migrate, position, position_of,
};
use sqlx::{PgPool, Pool, Transaction};

struct Entry {
    account: &'static str,
    version: i64,
}

fn entry(version: i64) -> Entry {
    Entry { account: "a-b", version }
}

#[idempotent(
    consumer = "ledger.book",
    sequence(entity = "account-{entry.account}", number = "entry.version", consecutive_from = 1),
    batch(name = "book_all", over = "entry")
)]
async fn book<DB: Database>(tx: &mut Transaction<'_, DB>, entry: &Entry) -> sqlx::Result<i64> {
    Ok(entry.version)
}

#[idempotent(
    consumer = "ledger.import",
    sender = "{tenant}",
    sequence(entity = "{entry.account}", number = "entry.version", consecutive_from = 0),
    each = "entry in entries"
)]
async fn import<DB: Database>(tx: &mut Transaction<'_, DB>, tenant: &str, entries: Vec<Entry>) -> sqlx::Result<usize> {
    Ok(entries.len())
}

#[idempotent(
    consumer = "ledger.audit",
    key = "{id}",
    sequence(entity = "{account}:{year}", number = "version", consecutive_from = 5),
    replay,
    join
)]
async fn audit<DB: Database>(
    tx: &mut Transaction<'_, DB>,
    id: &str,
    account: &str,
    year: u16,
    version: u8,
) -> sqlx::Result<u8> {
    Ok(version)
}

pub(crate) async fn run<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    migrate(pool).await?;
    singly_and_in_a_batch(pool).await?;
    with_each_and_join(pool).await?;
    without_the_attribute(pool).await
}

async fn singly_and_in_a_batch<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    let error = book(pool, &entry(2)).await.unwrap_err();
    assert!(matches!(
        Error::find(&error),
        Some(Error::SequenceGap { consumer: "ledger.book", expected: 1, number: 2, index: None })
    ));
    let error = book(pool, &entry(0)).await.unwrap_err();
    assert!(matches!(
        Error::find(&error),
        Some(Error::BelowFirstNumber { consumer: "ledger.book", first: 1, number: 0, index: None })
    ));
    assert_eq!(book(pool, &entry(1)).await?, Outcome::Processed(1));

    let results = book_all(pool, &[entry(1), entry(3), entry(2)]).await?;
    let [Ok(Outcome::Stale), Err(gap), Ok(Outcome::Processed(2))] = &results[..] else { panic!("{results:?}") };
    assert!(matches!(Error::find(gap), Some(Error::SequenceGap { expected: 2, number: 3, index: Some(1), .. })));

    let entity = Template::new("account-{account}", &[&"a-b"])?;
    assert_eq!(position_of(pool, "ledger.book", "", entity).await?, Some(2));
    assert_eq!(position(pool, "ledger.book", "", "account-a%2Db").await?, Some(2));
    Ok(())
}

async fn with_each_and_join<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    let error = import(pool, "eu west", vec![entry(0), entry(2)]).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::SequenceGap { expected: 1, number: 2, .. })));
    assert_eq!(position_of(pool, "ledger.import", "eu west", "a-b").await?, None);
    assert_eq!(import(pool, "eu west", vec![entry(0), entry(1)]).await?.output, Some(2));
    assert_eq!(position_of(pool, "ledger.import", "eu west", "a-b").await?, Some(1));

    let mut tx = pool.begin().await?;
    assert_eq!(audit(&mut tx, "first", "a:b", 2026, 5).await?, Outcome::Processed(5));
    assert_eq!(audit(&mut tx, "first", "a:b", 2026, 5).await?, Outcome::Replayed(5));
    tx.commit().await?;
    assert_eq!(position_of(pool, "ledger.audit", "", ("a:b", 2026)).await?, Some(5));
    Ok(())
}

async fn without_the_attribute<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    for (number, expected) in [(-1, Outcome::Processed(())), (0, Outcome::Processed(())), (0, Outcome::Stale)] {
        let claim: Claim = Claim::in_sequence("ledger.manual", 7, number)?.consecutive_from(-1_i64);
        assert_eq!(deliver(pool, &claim, async |_| Ok::<_, sqlx::Error>(())).await?, expected);
    }
    assert_eq!(position_of(pool, "ledger.manual", "", 7).await?, Some(0));

    let error = position_of(pool, "ledger.manual", "", None::<u8>).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::MissingKey { .. })));
    Ok(())
}

/// Checked by the compiler: a lookup can be spawned, even with a `Template` as its entity.
fn spawn_a_lookup(pool: PgPool, topic: String) {
    tokio::spawn(async move {
        let entity = Template::new("{topic}/{partition}", &[&topic, &0])?;
        let last: Option<i64> = position_of::<sqlx::Postgres>(&pool, "ledger.book", "", entity).await?;
        book(&pool, &entry(last.unwrap_or(0) + 1)).await
    });
}
