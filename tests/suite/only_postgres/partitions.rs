//! A partitioned claims table, where rows of different partitions can have the same `ctid`.

use idempotent_runtime::purge;

use super::altered_tables::world_with_claims;

#[tokio::test]
async fn purge_keeps_a_live_claim_at_the_same_place_in_another_partition() {
    let world = world_with_claims("PARTITION BY LIST (key)").await;
    let partitions = "
        CREATE TABLE first PARTITION OF processed_messages FOR VALUES IN ('expired');
        CREATE TABLE second PARTITION OF processed_messages DEFAULT;
        INSERT INTO processed_messages (consumer, sender, key, processed_at, expires_at, token)
        VALUES ('tests', '', 'expired', '2001-01-01', '2002-01-01', 0)";
    world.run(partitions).await;
    assert!(world.deliver("live").await.unwrap().is_processed());
    assert_eq!(world.number("SELECT count(DISTINCT ctid) FROM processed_messages").await, 1);

    assert_eq!(purge(&world.pool).await.unwrap(), 1);
    assert!(world.deliver("live").await.unwrap().is_duplicate());
}
