//! The partition recipe.

use idempotent_runtime::{Claim, Outcome, migrate, purge, replay};

use crate::fixture::{Fixture, recipes};

#[tokio::test]
async fn partitioning_keeps_claims_and_grants() {
    let [partition] = recipes("scale");
    let db = Fixture::new().await;
    let deliver = async |id: i64| {
        let claim = Claim::new("partitions", id).unwrap();
        replay(&db.app, &claim, async |_| Ok::<_, sqlx::Error>(id)).await.unwrap()
    };
    for id in 0..50 {
        deliver(id).await;
    }

    db.execute(&partition).await;

    assert_eq!(db.count("pg_partition_tree('processed_messages') WHERE isleaf").await, 16);
    migrate(&db.app).await.unwrap();
    for id in 0..50 {
        assert_eq!(deliver(id).await, Outcome::Replayed(id));
    }
    assert_eq!(deliver(50).await, Outcome::Processed(50));
    db.execute("UPDATE processed_messages SET expires_at = '2020-01-01' WHERE key::int < 10").await;
    assert_eq!(purge(&db.app).await.unwrap(), 10);
    assert_eq!(db.count("processed_messages").await, 41);
}
