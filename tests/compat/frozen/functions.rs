//! The functions that work without the attribute.

use std::time::{Duration, SystemTime};

use idempotent_runtime::{
    Batch, Claim, Database, Disposition, Error, Outcome, UnixSeconds, deliver, deliver_each, migrate, position, purge,
    purge_every, replay, testing,
};
use sqlx::{Pool, Transaction};

async fn succeed<DB: Database>(pool: &Pool<DB>, claim: &Claim) -> sqlx::Result<Outcome<u8>> {
    deliver::<DB, u8, sqlx::Error, _>(pool, claim, async |_: &mut Transaction<'_, DB>| Ok(7)).await
}

pub(crate) async fn run<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    migrate::<DB>(pool).await?;

    let claim = Claim::new("functions", ("evt", 1))?
        .sender("stripe")
        .retention(Duration::from_secs(3600))
        .occurred_at(SystemTime::now())
        .sequence("order", 3_u8)
        .fingerprint(("EUR", 100));
    let failed = deliver(pool, &claim, async |_| Err::<(), _>(anyhow::anyhow!("declined"))).await.unwrap_err();
    assert_eq!(Disposition::of(failed.as_ref()), Disposition::Retry);
    assert_eq!(succeed(pool, &claim).await?, Outcome::Processed(7));
    assert_eq!(succeed(pool, &claim).await?, Outcome::Duplicate);
    assert_eq!(position::<DB>(pool, "functions", "stripe", "order").await?, Some(3));
    assert_eq!(position(pool, "functions", "", "order").await?, None);
    assert_eq!(succeed(pool, &Claim::in_sequence("functions", "order", 3)?.sender("stripe")).await?, Outcome::Stale);

    let error = succeed(pool, &claim.clone().fingerprint(("EUR", 900))).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::FingerprintMismatch { consumer: "functions" })));
    let error = succeed(pool, &Claim::new("functions", "old")?.occurred_at(UnixSeconds(1))).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::Expired { consumer: "functions", index: None })));

    let claim = Claim::new("functions", "replayed")?;
    assert_eq!(replay::<DB, u8, sqlx::Error, _>(pool, &claim, async |_| Ok(1)).await?, Outcome::Processed(1));
    assert_eq!(replay::<DB, u8, sqlx::Error, _>(pool, &claim, async |_| Ok(2)).await?, Outcome::Replayed(1));

    let messages = vec![(claim, 'a'), (Claim::new("functions", "new")?, 'b')];
    let batch = deliver_each::<DB, char, Vec<char>, sqlx::Error, _>(pool, messages, async |_, new| Ok(new)).await?;
    assert_eq!(batch, Batch { output: Some(vec!['b']), outcomes: vec![Outcome::Duplicate, Outcome::Processed(())] });

    let claim = Claim::new("functions", "inserted")?.retention(Duration::from_millis(1));
    for is_new in [true, false] {
        let mut transaction = pool.begin().await?;
        assert_eq!(claim.insert::<DB>(&mut transaction).await?, is_new);
        transaction.commit().await?;
    }
    tokio::time::sleep(Duration::from_millis(20)).await;
    assert_eq!(purge::<DB>(pool).await?, 1_u64);

    testing::check::<DB, u8, sqlx::Error>(pool, async |id: u64| succeed(pool, &Claim::new("checked", id)?).await)
        .await?;

    let purging = tokio::spawn(purge_every::<DB>(pool.clone(), Duration::from_secs(3600)));
    pool.close().await;
    let () = purging.await.unwrap();
    Ok(())
}
