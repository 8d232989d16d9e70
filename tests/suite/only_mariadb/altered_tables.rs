//! What `migrate` says about other storage engines and collations.

use crate::suite::altered_tables::{
    CLAIMS, NOT_BYTEWISE, NOT_DURABLE, POSITIONS, assert_no_defect, assert_reported_and_repaired,
};
use crate::suite::harness::{World, deliver_to};

const TABLES: [&str; 2] = [CLAIMS, POSITIONS];

#[tokio::test]
async fn an_engine_without_transactions_is_reported() {
    let world = World::new().await;
    for (table, engine) in [(CLAIMS, "MyISAM"), (POSITIONS, "MyISAM"), (POSITIONS, "MEMORY")] {
        let change = format!("ALTER TABLE {table} ENGINE = {engine}");
        assert_reported_and_repaired(&world, &change, table, NOT_DURABLE).await;
    }
}

#[tokio::test]
async fn a_collation_that_ignores_case_is_reported() {
    let world = World::new().await;
    for table in TABLES {
        for change in [
            "CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci",
            "MODIFY sender varchar(128) CHARACTER SET ascii NOT NULL",
        ] {
            assert_reported_and_repaired(&world, &format!("ALTER TABLE {table} {change}"), table, NOT_BYTEWISE).await;
        }
    }
    for key in ["a".repeat(254) + "B", "a".repeat(254) + "b"] {
        assert!(deliver_to(&world.pool, &key, async |_| Ok(())).await.unwrap().is_processed());
    }
}

#[tokio::test]
async fn harmless_changes_are_not_reported() {
    let world = World::new().await;
    for table in TABLES {
        for change in [
            "DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci",
            "CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
            "ADD note varchar(9) COLLATE utf8mb4_unicode_ci, ADD INDEX (note)",
            "PARTITION BY KEY () PARTITIONS 2",
        ] {
            assert_no_defect(&world, &format!("ALTER TABLE {table} {change}")).await;
        }
    }
}
