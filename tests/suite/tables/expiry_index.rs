//! `migrate` restores the index that `purge` needs, and warns if it cannot.

use idempotent_runtime::migrate;
use servers::log;

use crate::suite::harness::tables::{CLAIMS, DATABASE};
use crate::suite::harness::{World, beginning_with};

/// Counts the indexes that cover every claim, and only its expiry.
async fn expiry_indexes(world: &World) -> i64 {
    let sql = match DATABASE {
        "MySQL" => {
            "SELECT count(*) FROM information_schema.statistics
            WHERE table_schema = database() AND table_name = 'processed_messages' AND index_name = 'expires_at'"
        }
        "PostgreSQL" => {
            "SELECT count(*) FROM pg_indexes WHERE tablename = 'processed_messages' AND indexdef LIKE '%(expires_at)'"
        }
        _ => "SELECT count(*) FROM sqlite_schema WHERE tbl_name = 'processed_messages' AND sql LIKE '%(expires_at)'",
    };
    world.number(sql).await
}

#[tokio::test]
async fn the_table_ends_up_with_one_index_that_purge_can_use() {
    // The index of another database on the server must not count.
    let _neighbour = World::new().await;
    let world = World::new().await;
    let mut indexes = vec![
        "own ON processed_messages (expires_at)",
        "own ON processed_messages (token, expires_at)",
        "own ON processed_messages (processed_at)",
        // These stay, and take the names that `migrate` would choose.
        "expires_at ON effects (id)",
        "processed_messages_expires_at ON effects (id)",
        "PROCESSED_MESSAGES_EXPIRES_AT_2 ON effects (id)",
    ];
    if DATABASE != "MySQL" {
        indexes.push("own ON processed_messages (expires_at) WHERE token > 0");
    }
    for index in indexes {
        CLAIMS.replace(&world, CLAIMS.columns, &CLAIMS.key).await;
        world.run(&format!("CREATE INDEX {index}")).await;
        migrate(&world.pool).await.expect(index);
        assert_eq!(expiry_indexes(&world).await, 1, "{index}");
    }
}

#[tokio::test]
async fn a_session_that_cannot_write_starts_and_is_warned_only_if_the_index_is_missing() {
    const WARNING: &[&str] = &["WARN", "cannot create the index"];

    let world = World::new().await;
    let pool = beginning_with(crate::READ_ONLY).connect(world.database.direct_url()).await.unwrap();
    log::start();
    migrate(&pool).await.unwrap();
    assert!(!log::has_line(WARNING), "{}", log::text());

    CLAIMS.replace(&world, CLAIMS.columns, &CLAIMS.key).await;
    migrate(&pool).await.unwrap();
    assert!(log::has_line(WARNING), "{}", log::text());
}
