//! The reads of one claim or position, which are sent as text.

use idempotent_runtime::{Claim, deliver, migrate, position_of};
use servers::{Server, eventually};
use sqlx::pool::PoolOptions;
use sqlx::{Executor as _, MySqlPool, Row as _};

use crate::suite::harness::cancelled_join::{cancel_join, inner_claims};
use crate::suite::harness::results::labels;
use crate::suite::harness::tables::assert_refused;
use crate::suite::harness::{World, beginning_with, deliver_to, drop_after};

const OK: sqlx::Result<()> = Ok(());

/// Adds up the values of a `SHOW STATUS`.
async fn status(pool: &MySqlPool, show: &'static str) -> u64 {
    let rows = pool.fetch_all(show).await.unwrap();
    rows.iter().map(|row| row.get_unchecked::<&str, _>(1).parse::<u64>().unwrap()).sum()
}

/// In GBK, Big5 and Shift JIS, the last byte of a UTF-8 character can begin a character that ends in a backslash.
#[tokio::test]
async fn a_lookup_finds_only_its_own_text_in_any_character_set() {
    const STORED: [&str; 6] = ["?", "??", "???", "a", "'", "\\"];
    const ABSENT: [&str; 10] =
        ["é", "日", "\u{1f600}", "aé", "\u{ff41}", "中\\", "中' OR 1 -- ", "' OR 1 -- ", "\0", "a\n"];
    for setting in [
        "SET NAMES utf8mb4",
        "SET NAMES latin1",
        "SET NAMES ascii",
        "SET NAMES gbk",
        "SET NAMES big5",
        // The server would return a stored backslash as bytes that are not UTF-8, which sqlx cannot read.
        "SET NAMES sjis, character_set_results = utf8mb4",
        "SET collation_connection = swe7_bin",
        "SET collation_connection = utf16_general_ci",
        "SET collation_connection = binary",
        "SET sql_mode = 'NO_BACKSLASH_ESCAPES'",
    ] {
        let world = World::new().await;
        for text in STORED {
            let message = Claim::in_sequence(text, text, 7).unwrap().sender(text);
            deliver(&world.pool, &message, async |_| OK).await.unwrap();
        }

        let pool = beginning_with(setting).connect(world.database.url()).await.unwrap();
        for text in STORED {
            assert_eq!(position_of(&pool, text, text, text).await.unwrap(), Some(7), "{setting}: {text:?}");
            for other in ABSENT {
                for [consumer, sender, entity] in [["'OR'1", text, text], [text, other, text], [text, text, other]] {
                    let found = position_of(&pool, consumer, sender, entity).await.expect(setting);
                    assert_eq!(found, None, "{setting}: {consumer:?}, {sender:?}, {entity:?}");
                }
            }
        }
    }
}

#[tokio::test]
async fn a_missing_table_is_reported_for_any_text() {
    let world = World::new().await;
    world.run("DROP TABLE processed_messages_positions").await;
    for entity in ["e", "é"] {
        assert_refused(position_of(&world.pool, "tests", "", entity).await, "positions", entity);
    }
}

#[tokio::test]
async fn cancelled_lookups_leave_no_statement_on_the_server() {
    const PREPARED: &str = "SHOW GLOBAL STATUS LIKE 'Prepared_stmt_count'";
    const RUNNING: &str = "SELECT id FROM information_schema.processlist
        WHERE db = database() AND command <> 'Sleep' AND id <> connection_id()";
    let server = Server::own_mariadb().await;
    let database = server.database().await;
    let pool = PoolOptions::new().max_connections(1).connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    deliver(&pool, &Claim::in_sequence("tests", "orders", 7).unwrap(), async |_| OK).await.unwrap();

    let look_up = || position_of(&pool, "tests", "", "orders");
    let mut cancelled = 0;
    for polls in (1..12).cycle() {
        cancelled += usize::from(drop_after(polls, look_up()).await.is_none());
        assert_eq!(look_up().await.unwrap(), Some(7), "after {polls} polls");
        if cancelled == 200 {
            break;
        }
    }
    assert_eq!(status(&pool, PREPARED).await, 0);
    eventually("no statement is running", async || pool.fetch_all(RUNNING).await.unwrap().is_empty()).await;
}

#[tokio::test]
async fn lookups_do_not_scan_a_large_table() {
    const SCANNED: &str = "SHOW SESSION STATUS WHERE variable_name IN ('Handler_read_next', 'Handler_read_rnd_next')";
    const FILL: &str = "
        CREATE TABLE digits (n int);
        INSERT INTO digits VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9);
        INSERT INTO processed_messages_positions (consumer, sender, entity, number, updated_at, token)
        SELECT 'tests', '', concat(a.n, b.n, c.n, d.n, e.n), 7, now(), 0
        FROM digits AS a, digits AS b, digits AS c, digits AS d, digits AS e ORDER BY 3;
        INSERT INTO processed_messages (consumer, sender, `key`, processed_at, expires_at, token)
        SELECT consumer, sender, entity, now(), now(), 0 FROM processed_messages_positions WHERE consumer = 'tests'";
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    world.run(FILL).await;
    assert_eq!(world.claims().await, 100_000);

    assert_eq!(position_of(&world.pool, "tests", "", "54321").await.unwrap(), Some(7));
    let before = status(&world.pool, SCANNED).await;
    for entity in ["54321", "none", "'", "é"] {
        position_of(&world.pool, "tests", "", entity).await.unwrap();
    }
    for inner in inner_claims() {
        let delivery = deliver_to(&world.pool, "outer", async |tx| cancel_join(tx, &inner).await);
        assert_eq!(labels(&[delivery.await]), ["TransactionLost"]);
    }
    // `SHOW STATUS` counts its own rows.
    let scanned = status(&world.pool, SCANNED).await - before;
    assert!(scanned < 10_000, "{scanned}");
}
