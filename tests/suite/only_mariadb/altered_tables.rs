//! What `migrate` says about other storage engines and collations.

use sqlx::MySqlPool;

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

/// The session of whoever repairs a tenant's table may be in another tenant's database.
#[tokio::test]
async fn the_repair_names_the_tenants_database() {
    let mut world = World::new().await;
    let options = (*world.pool.connect_options()).clone();
    let name = format!("{} `a", options.get_database().unwrap());
    let quoted = format!("`{}`", name.replace('`', "``"));
    world.run(&format!("CREATE DATABASE {quoted}")).await;
    world.pool = MySqlPool::connect_with(options.database(&name)).await.unwrap();
    assert_no_defect(&world, "").await;

    for (change, defect) in [("ENGINE = MyISAM", NOT_DURABLE), ("CONVERT TO CHARACTER SET ascii", NOT_BYTEWISE)] {
        let change = format!("ALTER TABLE {quoted}.{POSITIONS} {change}");
        assert_reported_and_repaired(&world, &change, POSITIONS, defect).await;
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
