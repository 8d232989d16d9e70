//! Every call keeps to its own rows. A *neighbour* is a row that differs from one of those in only the consumer, only the
//! sender, or only the key or entity.

use std::time::Duration;

use idempotent_runtime::{
    Claim, Error, Isolation, Outcome, Ties, deliver, deliver_each, join, join_each, join_replay, position_of, purge,
    replay, testing,
};
use sqlx::{AssertSqlSafe, Executor as _};

use crate::suite::harness::batches::replay_batch;
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim, claim_for};
use crate::{Db, KEY};

/// The keys and entities of the calls, whose consumer is `tests` and whose sender is `own`.
const NAMES: [&str; 14] = ["b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o"];

/// Returns the consumer, sender and name of each neighbour. They sort on both sides of the calls' rows.
fn neighbours() -> Vec<[&'static str; 3]> {
    let mut rows = vec![["tests", "own", "a"], ["tests", "own", "z"]];
    for name in NAMES {
        rows.extend([["a", "own", name], ["z", "own", name], ["tests", "", name], ["tests", "z", name]]);
    }
    rows
}

fn message_for([consumer, sender, name]: [&'static str; 3], number: i64) -> Claim {
    let claim = claim_for(consumer, name).sequence(name, number);
    if sender.is_empty() { claim } else { claim.sender(sender) }
}

fn key(name: &str) -> Claim {
    claim(name).sender("own")
}

fn entity(name: &str, number: i64) -> Claim {
    Claim::in_sequence("tests", name, number).unwrap().sender("own")
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Deliver,
    Replay,
    Join,
    JoinReplay,
    Each,
    JoinEach,
    /// The body fails for the second message.
    Batch,
    /// The body runs this statement.
    Ending(&'static str),
    Position,
}

/// Returns the calls in order, each with its messages and its result.
fn calls() -> Vec<(Call, Vec<Claim>, &'static str)> {
    use Call::{Batch, Deliver, Each, Ending, Join, JoinEach, JoinReplay, Position, Replay};

    let next = |name, number| entity(name, number).consecutive_from(1);
    vec![
        (Deliver, vec![key("b").wait(Duration::ZERO)], "Processed(0)"),
        (Deliver, vec![key("b").isolation(Isolation::Serializable)], "Duplicate"),
        (Replay, vec![key("c").fingerprint(1)], "Processed(0)"),
        (Replay, vec![key("c").fingerprint(1)], "Replayed(0)"),
        (Replay, vec![key("b").fingerprint(1)], "Duplicate"),
        (Deliver, vec![key("c").fingerprint(2)], "FingerprintMismatch"),
        (Position, vec![entity("b", 0)], "None"),
        (Deliver, vec![entity("b", 4)], "Processed(0)"),
        (Deliver, vec![entity("b", 5)], "Processed(0)"),
        (Deliver, vec![key("d").sequence("b", 5)], "Stale"),
        (Deliver, vec![key("d").sequence("b", 5).ties(Ties::Run)], "Processed(0)"),
        (Position, vec![entity("b", 0)], "Some(5)"),
        (Deliver, vec![next("c", 2)], "SequenceGap"),
        (Deliver, vec![next("c", 1)], "Processed(0)"),
        (Join, vec![next("c", 2)], "Processed(0)"),
        (JoinReplay, vec![key("e").sequence("d", 1)], "Processed(0)"),
        (JoinReplay, vec![key("e")], "Replayed(0)"),
        (Join, vec![key("e")], "Duplicate"),
        // The stale message's claim is inserted and deleted again, and so is the repeated message's position.
        (Each, vec![key("f").sequence("b", 1), key("g"), key("g").sequence("e", 1)], "stale processed duplicate"),
        (JoinEach, vec![key("g"), key("f").sequence("b", 6)], "duplicate processed"),
        (Batch, vec![key("h"), key("i"), key("j")], "Processed(0) failed Processed(2)"),
        (Batch, vec![key("j"), key("c").fingerprint(2), key("i")], "Replayed(2) FingerprintMismatch Processed(2)"),
        (Batch, vec![next("f", 1), next("g", 2), next("f", 2)], "Processed(0) SequenceGap Processed(2)"),
        (Batch, vec![entity("h", 1), entity("h", 2), entity("h", 3)], "Processed(0) failed PredecessorFailed"),
        (Ending("COMMIT"), vec![key("k")], "claim_kept: true"),
        (Ending("ROLLBACK"), vec![key("l")], "claim_kept: false"),
        (Ending("COMMIT"), vec![entity("m", 1)], "claim_kept: true"),
        (Ending("ROLLBACK"), vec![entity("n", 1)], "claim_kept: false"),
        (Join, vec![key("o")], "Processed(0)"),
        (Join, vec![key("o")], "Duplicate"),
    ]
}

fn describe(result: sqlx::Result<Outcome<usize>>) -> String {
    match result.as_ref().map_err(|error| Error::find(error)) {
        Ok(outcome) => format!("{outcome:?}"),
        Err(Some(Error::TransactionLost { claim_kept, .. })) => format!("claim_kept: {claim_kept}"),
        Err(_) => labels(&[result]).concat(),
    }
}

async fn make_call(world: &World, call: Call, claims: &[Claim]) -> sqlx::Result<String> {
    let (pool, claim) = (&world.pool, &claims[0]);
    let body = async |tx: &mut Tx<'_>| match call {
        Call::Ending(sql) => tx.execute(sql).await.map(|_| 0),
        _ => Ok(0),
    };
    let messages = claims.iter().map(|claim| (claim.clone(), ())).collect();
    let body_of_each = async |_: &mut Tx<'_>, _| sqlx::Result::<()>::Ok(());
    let list = |outcomes: Vec<Outcome<()>>| outcomes.iter().map(Outcome::as_str).collect::<Vec<_>>().join(" ");

    let mut tx = pool.begin().await?;
    let result = match call {
        Call::Deliver | Call::Ending(_) => describe(deliver(pool, claim, body).await),
        Call::Replay => describe(replay(pool, claim, body).await),
        Call::Join => describe(join(&mut tx, claim, body).await),
        Call::JoinReplay => describe(join_replay(&mut tx, claim, body).await),
        Call::Each => list(deliver_each(pool, messages, body_of_each).await?.outcomes),
        Call::JoinEach => list(join_each(&mut tx, messages, body_of_each).await?.outcomes),
        Call::Batch => deliver_failing(world, claims, 1).await.join(" "),
        Call::Position => format!("{:?}", position_of(pool, "tests", "own", claim.stored_entity()?).await?),
    };
    tx.commit().await?;
    Ok(result)
}

/// Delivers a batch whose body returns the index of its message, or fails if that is `failing`.
async fn deliver_failing(world: &World, claims: &[Claim], failing: usize) -> Vec<String> {
    let body = async |_: &mut Tx<'_>, index| if index == failing { Err(sqlx::Error::RowNotFound) } else { Ok(index) };
    let batch = replay_batch(&world.pool, claims.iter().cloned().map(Ok), body);
    Box::pin(batch).await.unwrap().into_iter().map(describe).collect()
}

async fn assert_results_of_every_call(world: &World) {
    for (index, (call, claims, expected)) in calls().into_iter().enumerate() {
        assert_eq!(Box::pin(make_call(world, call, &claims)).await.unwrap(), expected, "call {index}, {call:?}");
    }
    let own_claim = format!("consumer = 'tests' AND sender = 'own' AND {KEY} = 'b'");
    world.run(&format!("UPDATE processed_messages SET expires_at = '2001-01-01' WHERE {own_claim}")).await;
    assert_eq!(purge(&world.pool).await.unwrap(), 1);
}

async fn stored_rows(world: &World) -> Vec<String> {
    testing::stored(&world.pool).await.unwrap().lines().map(str::to_owned).collect()
}

/// The neighbours' values in the columns that [`stored_rows`] leaves out.
const OTHER_COLUMNS: [(&str, &str); 2] = [
    ("processed_messages", "token = 7, value = '99', processed_at = '2002-01-01', expires_at = '2999-01-01'"),
    ("processed_messages_positions", "token = 7, updated_at = '2002-01-01'"),
];

async fn world_with_neighbours(number: i64) -> World {
    let world = World::new().await;
    let claims: Vec<_> = neighbours().into_iter().map(|row| message_for(row, number).fingerprint("other")).collect();
    deliver_failing(&world, &claims, usize::MAX).await;
    for (table, columns) in OTHER_COLUMNS {
        world.run(&format!("UPDATE {table} SET {columns}")).await;
    }
    world
}

#[tokio::test]
async fn neighbours_change_no_result_and_are_left_untouched() {
    let alone = World::new().await;
    assert_results_of_every_call(&alone).await;

    // Below and above every number of the calls.
    for number in [-100, 100] {
        let world = world_with_neighbours(number).await;
        let mut expected = [stored_rows(&alone).await, stored_rows(&world).await].concat();
        expected.sort();

        assert_results_of_every_call(&world).await;
        assert_eq!(stored_rows(&world).await, expected);
        for (table, columns) in OTHER_COLUMNS {
            let untouched =
                format!("SELECT count(*) FROM {table} WHERE consumer <> '' AND {}", columns.replace(',', " AND"));
            assert_eq!(usize::try_from(world.number(&untouched).await), Ok(neighbours().len()), "{table}");
        }
    }

    // SQLite has no row locks.
    if <Db as sqlx::Database>::NAME != "SQLite" {
        let world = world_with_neighbours(100).await;
        let _holder = lock_neighbours(&world).await;
        assert_results_of_every_call(&world).await;
    }
}

/// Unlike `FOR UPDATE`, a delete that has not committed locks a row in every index.
async fn lock_neighbours(world: &World) -> Tx<'static> {
    let mut holder = world.pool.begin().await.unwrap();
    for [consumer, sender, name] in neighbours() {
        for (table, column) in [("processed_messages", KEY), ("processed_messages_positions", "entity")] {
            let row = format!("consumer = '{consumer}' AND sender = '{sender}' AND {column} = '{name}'");
            let deleted = holder.execute(AssertSqlSafe(format!("DELETE FROM {table} WHERE {row}"))).await.unwrap();
            assert_eq!(deleted.rows_affected(), 1);
        }
    }
    holder
}

#[tokio::test]
async fn neighbours_in_one_call_are_different_messages() {
    let world = World::new().await;
    let rows = [["tests", "own", "b"], ["z", "own", "b"], ["tests", "z", "b"], ["tests", "own", "z"]];
    for neighbour in &rows[1..] {
        // The neighbour would be stale if they shared a position, and a mismatch if they shared a claim.
        let claims = [message_for(rows[0], 2).fingerprint(0), message_for(*neighbour, 1).fingerprint(1)];
        for (failing, first, second) in [
            (usize::MAX, ["Processed(0)", "Processed(1)"], ["Replayed(0)", "Replayed(1)"]),
            (0, ["failed", "Processed(1)"], ["Processed(0)", "Replayed(1)"]),
        ] {
            assert_eq!(deliver_failing(&world, &claims, failing).await, first, "{neighbour:?}");
            assert_eq!(deliver_failing(&world, &claims, usize::MAX).await, second, "{neighbour:?}");
            assert_eq!(stored_rows(&world).await.len(), 4, "{neighbour:?}");
            world.run("DELETE FROM processed_messages; DELETE FROM processed_messages_positions").await;
        }
    }
}

/// On MySQL and MariaDB, a duplicate inserts and deletes a row of the library's own, whose key is the connection's id.
#[tokio::test]
async fn neighbours_of_the_librarys_own_row_are_kept_and_listed() {
    let world = World::new().await;
    world.deliver("m").await.unwrap();
    let mut tx = world.pool.begin().await.unwrap();
    let id = if <Db as sqlx::Database>::NAME == "MySQL" { "connection_id()" } else { "'1'" };
    let insert = format!(
        "INSERT INTO processed_messages (consumer, sender, {KEY}, processed_at, expires_at, token) VALUES
        ('a', 'sync', {id}, '2002-01-01', '2999-01-01', 0),
        ('idempotent', 'a', {id}, '2002-01-01', '2999-01-01', 0),
        ('idempotent', 'sync', '0', '2002-01-01', '2999-01-01', 7)"
    );
    tx.execute(AssertSqlSafe(insert)).await.unwrap();
    assert_eq!(describe(join(&mut tx, &claim("m"), async |_| Ok(0)).await), "Duplicate");
    tx.commit().await.unwrap();
    assert_eq!((world.claims().await, stored_rows(&world).await.len()), (4, 4));
}
