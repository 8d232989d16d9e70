//! Stages each incident of the runbook and resolves it with the page's code, under the restricted account.
//!
//! `crate::model` tests "Repair messages" as a whole.

mod commands;
mod convert;
mod erase;
mod hidden_tables;
pub(crate) mod listings;
mod lost_transaction;
mod lowered_position;
mod other_rows;
mod projection;
mod racing;
mod renamed;
mod renamed_charges;
mod rerun;
mod rerun_joined;
mod responses;
mod settle;
mod shorten;
mod silent_server;
mod tenant_in_both_sets;
mod under_traffic;
mod wrong_claim;
mod wrong_position;
mod wrong_unit;

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use idempotent_runtime::{Claim, Error, Outcome, Ties, migrate, position_of, purge, replay};
use servers::{Database, Server, eventually};
use sqlx::{AssertSqlSafe, ColumnIndex, Decode, Executor, MySqlPool, Pool, Row as _, SqlitePool, Type};

use self::listings::{Ported, delete_claim, set_position};
use crate::adopting::positions;
use crate::harness::fixture::{Fixture, app_url, grants, page, password, recipe, section};

const OLD: &str = "billing.grant_credit";
const NEW: &str = "billing.credit";
const PAYMENTS: &str = "CREATE TABLE payments (account bigint, cents bigint)";

#[tokio::test]
async fn postgres() {
    let db = Fixture::new().await;
    resolve_incidents(&db.app).await;
    rerun::check(&db.app).await;
    erase::postgres::check(&db.app).await;
    convert::check(&db.app).await;
    other_rows::check_similar_keys(&db.app).await;
    other_rows::check_positions_of_two_senders(&db.app).await;
    shorten::check(&db.app).await;
    wrong_unit::check(&db.app).await;
}

#[tokio::test]
async fn mariadb() {
    let server = Server::own_mariadb().await;
    let database = server.database().await;
    let owner = MySqlPool::connect(database.url()).await.unwrap();
    migrate(&owner).await.unwrap();
    let account = format!("CREATE USER app IDENTIFIED BY '{}';\n{}", password(database.url()), grants());
    owner.execute(AssertSqlSafe(account)).await.unwrap();
    owner.execute(PAYMENTS).await.unwrap();
    owner.execute("GRANT SELECT, INSERT, DELETE ON payments TO app").await.unwrap();

    let app = MySqlPool::connect(&app_url(database.url())).await.unwrap();
    resolve_incidents(&app).await;
    rerun::check(&app).await;
    erase::mysql::check(&app).await;
    convert::check(&app).await;
    other_rows::check_similar_keys(&app).await;
    other_rows::check_positions_of_two_senders(&app).await;
    shorten::check(&app).await;
    wrong_unit::check(&app).await;
}

#[tokio::test]
async fn sqlite() {
    let database = Database::sqlite().await;
    let pool = SqlitePool::connect(database.url()).await.unwrap();
    pool.execute(PAYMENTS).await.unwrap();
    resolve_incidents(&pool).await;
    rerun::check(&pool).await;
    erase::sqlite::check(&pool).await;
    convert::check(&pool).await;
    other_rows::check_similar_keys(&pool).await;
    other_rows::check_positions_of_two_senders(&pool).await;
    shorten::check(&pool).await;
    wrong_unit::check(&pool).await;

    let columns = "SELECT name FROM pragma_table_info('processed_messages')
                   UNION SELECT name FROM pragma_table_info('processed_messages_positions')";
    let mut columns: Vec<String> = sqlx::query_scalar(columns).fetch_all(&pool).await.unwrap();
    columns.sort_unstable();
    assert_eq!(documented_columns(), columns);
}

/// Returns the names in the first cells of the reference of the tables.
fn documented_columns() -> Vec<String> {
    let page = page("deploying");
    let cells = section(&page, "The tables").lines().filter_map(|line| line.split('|').nth(1));
    let names: BTreeSet<_> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    names.into_iter().map(str::to_owned).collect()
}

async fn resolve_incidents<DB>(pool: &Pool<DB>)
where
    DB: Ported,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> String: Decode<'r, DB>,
    for<'r> i64: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
{
    let oldest = recipe("runbook", "Claims grow", 0);
    let find_claim = recipe("runbook", "A message seems lost", 0);
    let find_position = recipe("runbook", "A message seems lost", 1);
    let merge = recipe("runbook", "A handler was renamed", 0);
    let merge_mysql = recipe("runbook", "A handler was renamed", 1);
    let doubled = recipe("runbook", "A handler was renamed", 2);
    let run = async |sql: &str| pool.fetch_all(AssertSqlSafe(sql)).await.expect(sql);
    let first_column = async |sql: &str| run(sql).await.iter().map(|row| row.get_unchecked(0)).collect::<Vec<String>>();
    let claim = |consumer, key: &str| Claim::new(consumer, key).unwrap().sender("stripe").fingerprint("content");
    let deliver = async |claim: Claim| replay(pool, &claim, async |_| Ok::<_, sqlx::Error>(1)).await.unwrap();

    migrate(pool).await.unwrap();
    for key in ["evt_123", "once", "twice", "expired"] {
        deliver(claim(OLD, key)).await;
    }

    // Claims grow.
    run("UPDATE processed_messages SET expires_at = '2026-01-15' WHERE processed_messages.key = 'expired'").await;
    assert_eq!(run(&format!("{} HAVING min(expires_at) < '2026-01-16'", oldest.replace(';', ""))).await.len(), 1);

    // A message seems lost.
    deliver(claim(OLD, "a").sequence("order-7", 5).ties(Ties::Skip)).await;
    assert_eq!(first_column(&find_claim).await, [OLD]);
    assert_eq!(run(&find_position).await[0].get::<i64, _>(2), 5);

    // Rerun a message.
    delete_claim(pool, OLD, &claim(OLD, "evt_123")).await.unwrap();
    assert_eq!(deliver(claim(OLD, "evt_123")).await, Outcome::Processed(1));

    // An entity is blocked, first by number 1 and then by number 5.
    let book = async |account: i64, version: i64| {
        let claim = Claim::in_sequence("ledger.book", account, version)?.consecutive_from(1);
        idempotent_runtime::deliver(pool, &claim, async |_| Ok::<_, sqlx::Error>(())).await
    };
    let is_gap = |error: sqlx::Error| matches!(Error::find(&error), Some(Error::SequenceGap { .. }));
    let skip =
        async |from, to| set_position(pool, "ledger.book", &Claim::in_sequence("ledger.book", 7, to)?, from, to).await;
    assert!(book(7, 2).await.is_err_and(is_gap));
    skip(None, 1).await.unwrap();
    for version in 2..=4 {
        assert!(book(7, version).await.unwrap().is_processed());
    }
    assert!(book(7, 6).await.is_err_and(is_gap));
    for expected in [Outcome::Processed(()), Outcome::Stale] {
        assert_eq!(skip(Some(4), 5).await.is_ok(), expected.is_processed());
        assert_eq!(book(7, 6).await.unwrap(), expected);
    }

    // Existing entities need positions.
    assert!(book(8, 41).await.is_err_and(is_gap));
    positions::import(pool, [8, 9].map(|account| Claim::in_sequence("ledger.book", account, 40).unwrap()))
        .await
        .unwrap();
    for account in [8, 9] {
        assert_eq!(book(account, 40).await.unwrap(), Outcome::Stale);
        assert!(book(account, 41).await.unwrap().is_processed());
    }

    // A handler was renamed: the new name is behind on order 7, ahead on order 8, and has not seen order 9.
    deliver(claim(OLD, "b").sequence("order-8", 5).ties(Ties::Skip)).await;
    deliver(claim(OLD, "c").sequence("order-9", 5).ties(Ties::Skip)).await;
    deliver(claim(NEW, "d").sequence("order-7", 3).ties(Ties::Skip)).await;
    deliver(claim(NEW, "e").sequence("order-8", 6).ties(Ties::Skip)).await;
    deliver(claim(NEW, "twice")).await;
    for _ in 0..2 {
        run(if DB::NAME == "MySQL" { &merge_mysql } else { &merge }).await;
    }
    assert_eq!(first_column(&doubled).await, ["twice"]);
    assert_eq!(deliver(claim(NEW, "once")).await, Outcome::Replayed(1));
    for (entity, number) in [("order-7", 5), ("order-8", 6), ("order-9", 5)] {
        assert_eq!(position_of(pool, NEW, "stripe", entity).await.unwrap(), Some(number), "{entity}");
    }
}

#[tokio::test]
async fn a_blocked_session_is_listed_with_its_blocker() {
    let find_blocked = recipe("runbook", "Deliveries time out", 0);
    let db = Fixture::new().await;
    let mut blocker = db.owner.begin().await.unwrap();
    let pid: i32 = sqlx::query_scalar("SELECT pg_backend_pid()").fetch_one(&mut *blocker).await.unwrap();
    blocker.execute("LOCK TABLE accounts").await.unwrap();

    let observe = async {
        eventually("the blocked session is listed", async || {
            let rows = db.app.fetch_all(AssertSqlSafe(find_blocked.as_str())).await.unwrap();
            rows.iter().any(|row| row.get::<Vec<i32>, _>(2) == [pid])
        })
        .await;
        blocker.rollback().await
    };
    tokio::try_join!(db.app.execute("UPDATE accounts SET cents = 0"), observe).unwrap();
}

#[tokio::test]
async fn raising_the_retention_runs_an_expired_message_a_second_time() {
    const DAY: Duration = Duration::from_hours(24);
    let db = Fixture::new().await;
    let created = SystemTime::now() - 10 * DAY;
    let claim = Claim::new("billing.expired", "evt_1").unwrap().retention(7 * DAY);
    let pay = async |claim: Claim| {
        let insert = "INSERT INTO payments (cents) VALUES (500)";
        idempotent_runtime::deliver(&db.app, &claim, async |tx| tx.execute(insert).await.map(drop)).await
    };

    // The event was processed when it was new, and its claim has been purged since.
    pay(claim.clone()).await.unwrap();
    db.execute("UPDATE processed_messages SET expires_at = expires_at - interval '10 days'").await;
    assert_eq!(purge(&db.app).await.unwrap(), 1);

    let redelivery = claim.occurred_at(created);
    let error = pay(redelivery.clone()).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::Expired { .. }), "{error}");
    assert_eq!(db.count("payments").await, 1);

    assert_eq!(pay(redelivery.retention(30 * DAY)).await.unwrap(), Outcome::Processed(()));
    assert_eq!(db.count("payments").await, 2);
}
