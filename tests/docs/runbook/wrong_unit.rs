//! Repairs positions that an earlier release stored for milliseconds in a `UnixSeconds`, as `docs/upgrading.md` says.

use idempotent_runtime::{Claim, Database, Ties, UnixMillis, deliver, position_of};
use sqlx::{AssertSqlSafe, Executor, Pool};

use crate::harness::fixture::section;
use crate::harness::markdown::code_blocks;

const MILLIS: i64 = 1_790_000_000_123;
const WRONG: i64 = MILLIS * 1_000_000;

pub(super) async fn check<DB: Database>(pool: &Pool<DB>)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let steps = section(include_str!("../../../docs/upgrading.md"), "Repair timestamps in the wrong unit");
    let [list, repair] = code_blocks(steps, "sql")[..] else { panic!("{steps}") };
    let run = async |sql: &str| pool.fetch_all(AssertSqlSafe(sql)).await.expect(sql);
    let send = async |claim: Claim| deliver(pool, &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap().as_str();
    let corrected = |millis| Claim::in_sequence("shop.orders", "wrong", UnixMillis(millis)).unwrap().ties(Ties::Skip);

    run("DELETE FROM processed_messages_positions").await;
    // An integer is stored as it is, so it can stand for any timestamp. Each row also has its number after the repair.
    let positions = [
        ("shop.orders", "wrong", WRONG, MILLIS * 1000),
        ("shop.orders", "right", MILLIS * 1000, MILLIS * 1000),
        ("shop.orders", "overflowed", i64::MAX, i64::MAX),
        ("snowflakes", "large", WRONG, WRONG),
        ("offsets", "small", 7, 7),
    ];
    for (consumer, entity, number, _) in positions {
        send(Claim::in_sequence(consumer, entity, number).unwrap()).await;
    }
    assert_eq!(send(corrected(MILLIS + 1)).await, "stale");
    assert_eq!(run(list).await.len(), 2);

    for _ in 0..2 {
        run(repair).await;
        for (consumer, entity, _, repaired) in positions {
            assert_eq!(position_of(pool, consumer, "", entity).await.unwrap(), Some(repaired), "{entity}");
        }
    }
    assert_eq!(send(corrected(MILLIS)).await, "stale");
    assert_eq!(send(corrected(MILLIS + 1)).await, "processed");
}
