//! The functions that work without the attribute.

use std::time::{Duration, SystemTime};

use idempotent_runtime::{
    Batch, Claim, Database, Disposition, Error, Isolation, Outcome, Ties, dead_letter, deliver, deliver_batch, join,
    join_each, join_replay, migrate, migrate_in, replay_batch,
};
use serde_json::json;
use sqlx::{PgPool, Pool, Transaction};

fn claim(key: &str) -> sqlx::Result<Claim> {
    Claim::new("functions", key)
}

async fn succeed<DB: Database>(pool: &Pool<DB>, claim: Claim) -> sqlx::Result<Outcome<u8>> {
    deliver(pool, &claim, async |_| Ok(7)).await
}

pub(crate) async fn run<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    migrate(pool).await?;
    joins(pool).await?;
    batches(pool).await?;
    options(pool).await
}

async fn joins<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    let mut tx = pool.begin().await?;
    for expected in [Outcome::Processed(7), Outcome::Duplicate] {
        let handler = async |_: &mut Transaction<'_, DB>| Ok(7);
        assert_eq!(join::<DB, u8, sqlx::Error, _>(&mut tx, &claim("joined")?, handler).await?, expected);
    }
    for expected in [Outcome::Processed(7), Outcome::Replayed(7)] {
        assert_eq!(join_replay::<DB, u8, sqlx::Error, _>(&mut tx, &claim("value")?, async |_| Ok(7)).await?, expected);
    }
    let items = vec![(claim("joined")?, 'a'), (claim("item")?, 'b')];
    let Batch { output, outcomes } =
        join_each::<DB, char, Vec<char>, sqlx::Error, _>(&mut tx, items, async |_, new| Ok(new)).await?;
    assert_eq!((output, outcomes), (Some(vec!['b']), vec![Outcome::Duplicate, Outcome::Processed(())]));
    tx.commit().await
}

async fn batches<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    let ordered = |number: u8| Claim::in_sequence("functions", "order", number);
    let claims = vec![claim("new"), claim("joined"), ordered(1), ordered(2), claim("")];
    let handler = async |_: &mut Transaction<'_, DB>, index: usize| match index {
        2 => Err(dead_letter("declined")),
        _ => Ok(index),
    };
    let results = deliver_batch::<DB, Vec<_>, usize, sqlx::Error, _>(pool, claims, handler).await?;
    let [Ok(Outcome::Processed(0)), Ok(Outcome::Duplicate), Err(declined), Err(held_back), Err(blank)] = &results[..] else {
        panic!("{results:?}");
    };
    assert_eq!(Disposition::of(declined), Disposition::DeadLetter);
    assert!(matches!(Error::find(held_back), Some(Error::PredecessorFailed { consumer: "functions", index: 2 })));
    assert!(matches!(Error::find(blank), Some(Error::MissingKey { .. })));

    let claims = ["value", "twice", "twice"].into_iter().map(claim);
    let results = replay_batch::<DB, _, usize, sqlx::Error, _>(pool, claims, async |_, index| Ok(index)).await?;
    let outcomes = results.into_iter().collect::<sqlx::Result<Vec<_>>>()?;
    assert_eq!(outcomes, [Outcome::Replayed(7), Outcome::Processed(1), Outcome::Replayed(1)]);
    Ok(())
}

async fn options<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    for (key, isolation, ties, expected) in [
        ("first", Isolation::ReadCommitted, Ties::Skip, Outcome::Processed(7)),
        ("second", Isolation::RepeatableRead, Ties::Skip, Outcome::Stale),
        ("third", Isolation::Serializable, Ties::Run, Outcome::Processed(7)),
    ] {
        let claim = claim(key)?.sequence("tied", 1).ties(ties).isolation(isolation).wait(Duration::ZERO);
        assert_eq!(succeed(pool, claim.occurred_at(None::<SystemTime>)).await?, expected);
    }

    let next_week = SystemTime::now() + Duration::from_secs(7 * 86400);
    let error = succeed(pool, claim("early")?.sequence("tied", 2).occurred_at(Some(next_week))).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::FutureTimestamp { index: None, .. })));
    let error = succeed(pool, claim("undated")?.occurred_at(json!("soon"))).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::InvalidTimestamp { .. })));
    let error = succeed(pool, claim("unnumbered")?.sequence("tied", json!(null))).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::InvalidNumber { .. })));
    Ok(())
}

#[tokio::test]
async fn tables_can_be_created_in_a_schema() -> sqlx::Result<()> {
    let database = servers::Database::postgres().await;
    let pool = PgPool::connect(database.url()).await?;
    migrate_in(&pool, "tenant").await?;
    assert!(sqlx::query("TABLE tenant.processed_messages").fetch_all(&pool).await?.is_empty());
    Ok(())
}
