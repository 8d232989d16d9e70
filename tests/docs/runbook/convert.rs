//! Merges and moves positions from format 1, after converting timestamps as `docs/upgrading.md` says.

use std::time::{Duration, UNIX_EPOCH};

use idempotent_runtime::{Claim, Outcome, Ties, deliver, position_of};
use sqlx::{AssertSqlSafe, Executor, Pool};

use super::listings::{Ported, set_position};
use super::{NEW, OLD};
use crate::harness::fixture::{recipe, section};
use crate::harness::markdown::code_blocks;

/// A time in microseconds. In nanoseconds, it has more digits than a float keeps.
const MICROS: i64 = 1_798_000_000_123_456;

pub(super) async fn check<DB: Ported>(pool: &Pool<DB>)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let convert =
        code_blocks(section(include_str!("../../../docs/upgrading.md"), "Convert timestamp positions"), "sql")[1];
    let merge = recipe("runbook", "A handler was renamed", 0);
    let merge_mysql = recipe("runbook", "A handler was renamed", 1);
    let merge = if DB::NAME == "MySQL" { merge_mysql } else { merge };
    let run = async |sql: &str| pool.execute(AssertSqlSafe(sql)).await.map(drop).expect(sql);
    let store = async |consumer: &str, entity: &str, number: i64, token: i64| {
        run(&format!(
            "INSERT INTO processed_messages_positions (consumer, sender, entity, number, updated_at, token)
             VALUES ('{consumer}', '', '{entity}', {number}, current_timestamp, {token})"
        ))
        .await;
    };
    let send = async |claim: sqlx::Result<Claim>| {
        deliver(pool, &claim.unwrap().ties(Ties::Skip), async |_| Ok::<_, sqlx::Error>(())).await.unwrap()
    };

    // The statement truncates as the library does, can be repeated, and leaves other positions alone.
    let nanos = [0, 499, 500, 999, 1000, -1, -500, -999, -1000, -1999, MICROS * 1000 + 999, i64::MAX, i64::MIN + 1];
    for number in nanos {
        store("shop.orders", &number.to_string(), number, -1).await;
    }
    store("shop.orders", "current", MICROS, 7).await;
    store("shop.versions", "integer", 40, -1).await;
    run(convert).await;
    run(convert).await;
    for number in nanos {
        let converted = position_of(pool, "shop.orders", "", number).await.unwrap();
        assert_eq!(converted, Some(number / 1000), "{number}");
    }
    assert_eq!(position_of(pool, "shop.orders", "", "current").await.unwrap(), Some(MICROS));
    assert_eq!(position_of(pool, "shop.versions", "", "integer").await.unwrap(), Some(40));

    // Integers are merged as they are.
    store(OLD, "version", 40, -1).await;
    store(NEW, "version", 3, 7).await;
    run(&merge).await;
    assert_eq!(send(Claim::in_sequence(NEW, "version", 7)).await, Outcome::Stale);
    assert_eq!(send(Claim::in_sequence(NEW, "version", 41)).await, Outcome::Processed(()));

    // Timestamps are converted first. Otherwise the nanoseconds would win, although the new name is ahead.
    run("DELETE FROM processed_messages_positions").await;
    for (entity, new) in [("ahead", MICROS + 5), ("behind", MICROS - 5)] {
        store(OLD, entity, MICROS * 1000 + 999, -1).await;
        store(NEW, entity, new, 7).await;
    }
    run(&convert.replace("shop.orders", OLD)).await;
    run(&merge).await;
    let at = |micros: i64| UNIX_EPOCH + Duration::from_micros(micros.cast_unsigned());
    for (entity, last) in [("ahead", MICROS + 5), ("behind", MICROS)] {
        assert_eq!(send(Claim::in_sequence(NEW, entity, at(last))).await, Outcome::Stale, "{entity}");
        assert_eq!(send(Claim::in_sequence(NEW, entity, at(last + 1))).await, Outcome::Processed(()), "{entity}");
    }

    // In a repair, nanoseconds would seem to be past the message. Moved back to microseconds, they let an old one run.
    let position = Claim::in_sequence(OLD, "order-7", MICROS + 4).unwrap();
    for (converts, old_message) in [(false, Outcome::Processed(())), (true, Outcome::Stale)] {
        run("DELETE FROM processed_messages_positions").await;
        store(OLD, "order-7", MICROS * 1000, -1).await;
        if converts {
            run(&convert.replace("shop.orders", OLD)).await;
        }
        let present = position_of(pool, OLD, "", "order-7").await.unwrap();
        if present >= Some(MICROS + 5) {
            set_position(pool, OLD, &position, present, MICROS + 4).await.unwrap();
        }
        assert_eq!(send(Claim::in_sequence(OLD, "order-7", at(MICROS))).await, old_message);
        assert_eq!(send(Claim::in_sequence(OLD, "order-7", at(MICROS + 5))).await, Outcome::Processed(()));
    }
}
