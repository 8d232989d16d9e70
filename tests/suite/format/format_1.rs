//! Rows from storage format 1 get the token -1, which says that a timestamp in `number` counts nanoseconds.

use idempotent_runtime::{Claim, Ties, UnixMillis, migrate};

use super::rows::{DATABASE, Rows, backdate, clear};
use crate::KEY;
use crate::suite::harness::paths::Path;
use crate::suite::harness::{World, claim};

/// Replaces the tables with ones in format 1 that have a row each.
async fn downgrade(world: &World) {
    let (text, time_type, time) = match DATABASE {
        "PostgreSQL" => (r#"text COLLATE "C""#, "timestamptz", "'2100-01-02 03:04:05.678+00'"),
        "MySQL" => ("varchar(255) CHARACTER SET ascii COLLATE ascii_bin", "datetime(6)", "'2100-01-02 03:04:05.678'"),
        _ => ("text", "integer", "4102542245678"),
    };
    let sql = format!(
        "DROP TABLE processed_messages;
        DROP TABLE processed_messages_positions;
        CREATE TABLE processed_messages (
            consumer {text}, sender {text}, {KEY} {text}, expires_at {time_type} NOT NULL,
            PRIMARY KEY (consumer, sender, {KEY})
        );
        CREATE TABLE processed_messages_positions (
            consumer {text}, sender {text}, entity {text}, number bigint NOT NULL, updated_at {time_type} NOT NULL,
            PRIMARY KEY (consumer, sender, entity)
        );
        INSERT INTO processed_messages VALUES ('tests', 'eu', 'a', {time});
        INSERT INTO processed_messages_positions VALUES ('tests', 'eu', 'order', 5, {time})"
    );
    world.run(&sql).await;
}

#[tokio::test]
async fn an_upgrade_keeps_and_marks_the_old_rows() {
    let world = World::new().await;
    downgrade(&world).await;
    migrate(&world.pool).await.unwrap();
    let rows = Rows::after(&world, Path::Replay.deliver_all(&world.pool, &[claim("b").sequence("new", 1)])).await;
    let claims = [
        "tests |  | b | now | now+36500d | random | NULL | 0",
        "tests | eu | a | 1970-01-01 00:00:00.000 | 2100-01-02 03:04:05.678 | -1 | NULL | NULL",
    ];
    assert_eq!(rows.claims, claims);
    let positions = ["tests |  | new | 1 | now | random", "tests | eu | order | 5 | 2100-01-02 03:04:05.678 | -1"];
    assert_eq!(rows.positions, positions);
}

#[tokio::test]
async fn only_a_timestamp_is_compared_with_nanoseconds() -> sqlx::Result<()> {
    let world = World::new().await;
    let entities = ["equal-integer", "equal-time", "higher-integer", "higher-time"];
    let first = entities.map(|entity| Claim::in_sequence("tests", entity, 5_000_000_000_i64).unwrap());
    let later = [
        Claim::in_sequence("tests", "equal-integer", 5_000_000_000_i64)?,
        Claim::in_sequence("tests", "equal-time", UnixMillis(5_000))?.ties(Ties::Skip),
        Claim::in_sequence("tests", "higher-integer", 5_000_000_001_i64)?,
        Claim::in_sequence("tests", "higher-time", UnixMillis(5_001))?.ties(Ties::Skip),
    ];
    let stale = [
        Claim::in_sequence("tests", "higher-time", UnixMillis(4_999))?.ties(Ties::Skip),
        Claim::in_sequence("tests", "higher-time", UnixMillis(5_000))?.ties(Ties::Skip),
    ];
    // The first compares in SQL, and the second in memory.
    for path in [Path::Single, Path::Each] {
        path.deliver_all(&world.pool, &first).await?;
        backdate(&world).await;
        world.run("UPDATE processed_messages_positions SET token = -1").await;
        let deliveries = async {
            path.deliver_all(&world.pool, &later).await?;
            path.deliver_all(&world.pool, &stale).await
        };
        let expected = [
            "tests |  | equal-integer | 5000000000 | 2001-01-01 00:00:00.000 | -1",
            "tests |  | equal-time | 5000000000 | 2001-01-01 00:00:00.000 | -1",
            "tests |  | higher-integer | 5000000001 | now | random",
            "tests |  | higher-time | 5001000 | now | random",
        ];
        assert_eq!(Rows::after(&world, deliveries).await.positions, expected, "{path:?}");
        clear(&world).await;
    }
    Ok(())
}
