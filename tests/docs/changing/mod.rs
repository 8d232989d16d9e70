//! The edits and recipes of the page on changing a deployed handler.
//!
//! A program cannot have two versions of one handler, so a `Claim` stands in for the version that is not on the page.
//! Only `releases` builds each version as a program. `crate::model` tests "Stop and convert" as a whole.

mod anothers_refusal;
mod forever;
mod key_change;
mod numeric_column;
mod overlapping;
mod raised_retention;
mod releases;
mod removed_name;
mod replay_without_sender;
mod second_tenant;
mod shared_key;
mod shared_name;
mod split;

use std::assert_matches;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use idempotent_runtime::{
    Claim, Database, Error, Template, Ties, UnixMillis, UnixSeconds, deliver, migrate, purge, replay, testing,
};
use serde_json::json;
use sqlx::{AssertSqlSafe, Executor, Pool};

use crate::harness::fixture::{Fixture, page, recipe};

include_page!("changing");

pub(crate) struct Credit {
    pub(crate) id: String,
    pub(crate) cents: i64,
}

/// The handler of both this page's and the runbook's examples, after its function was renamed.
#[idempotent(consumer = "billing.grant_credit", key = "{event.id}", sender = "stripe")]
pub(crate) async fn credit_account(tx: &mut PgTransaction<'_>, event: &Credit) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO payments (cents) VALUES ($1)").bind(event.cents).execute(&mut **tx).await?;
    Ok(())
}

struct OrderChanged {
    id: String,
    order: String,
    created: UnixSeconds,
    status: String,
}

#[idempotent(
    consumer = "shop.orders",
    key = "{event.id}",
    retention = "7d",
    occurred_at = "event.created",
    sequence(entity = "{event.order}", number = "event.created.0", ties = "skip")
)]
async fn order_changed(tx: &mut PgTransaction<'_>, event: &OrderChanged) -> sqlx::Result<()> {
    let update = "UPDATE orders SET status = $1 WHERE id = $2";
    sqlx::query(update).bind(&event.status).bind(&event.order).execute(&mut **tx).await?;
    Ok(())
}

#[idempotent(consumer = "api.pay", key = "{key}", fingerprint = "v2:{body}", replay, allow(replay_without_sender))]
async fn pay(tx: &mut PgTransaction<'_>, key: &str, body: &serde_json::Value) -> sqlx::Result<i64> {
    let insert = "INSERT INTO payments (cents) VALUES ($1) RETURNING id";
    sqlx::query_scalar(insert).bind(body["cents"].as_i64()).fetch_one(&mut **tx).await
}

#[test]
fn the_three_handlers_above_have_the_pages_options() {
    for option in
        [r#"consumer = "billing.grant_credit""#, r#"number = "event.created.0""#, r#"fingerprint = "v2:{body}""#]
    {
        assert!(page("changing").contains(&format!("`{option}`")), "{option}");
    }
}

pub(crate) const PROCESSED: Outcome<()> = Outcome::Processed(());
pub(crate) const DAY: u64 = 24 * 60 * 60;
const WEEK: Duration = Duration::from_secs(7 * DAY);

/// How many deliveries of one message overlap.
const COPIES: usize = 8;

pub(crate) async fn run<DB: Database>(pool: &Pool<DB>, claim: Claim) -> sqlx::Result<Outcome<()>> {
    deliver(pool, &claim, async |_| Ok(())).await
}

/// Builds a claim that is kept for a week.
pub(crate) fn claim(consumer: &'static str, key: impl idempotent_runtime::KeyPart) -> Claim {
    Claim::new(consumer, key).unwrap().retention(WEEK)
}

pub(crate) fn days_ago(days: u64) -> UnixSeconds {
    let time = SystemTime::now() - Duration::from_secs(days * DAY);
    UnixSeconds(time.duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed())
}

#[track_caller]
fn assert_expired<T: std::fmt::Debug>(result: sqlx::Result<T>) {
    let error = result.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::Expired { .. }), "{error}");
    assert!(error.to_string().contains("Do not raise `retention`"), "{error}");
}

/// The page's SQL blocks.
struct Recipes {
    replace_sender: String,
    convert_entities: String,
    convert_numbers: String,
    delete_claims: String,
    delete_positions: String,
    extend_on_servers: String,
    extend_on_sqlite: String,
}

impl Recipes {
    fn read() -> Self {
        let deletes = recipe("changing", "Rebuild the rows", 0);
        let (delete_claims, delete_positions) = deletes.split_once(';').unwrap();
        Self {
            replace_sender: recipe("changing", "Rewrite the rows", 0),
            convert_entities: recipe("changing", "Rewrite the rows", 1),
            convert_numbers: recipe("changing", "Rewrite the rows", 2),
            delete_claims: delete_claims.to_owned(),
            delete_positions: delete_positions.to_owned(),
            extend_on_servers: recipe("changing", "Raise the retention", 0),
            extend_on_sqlite: recipe("changing", "Raise the retention", 1),
        }
    }
}

async fn execute<DB: Database>(pool: &Pool<DB>, sql: &str)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    pool.execute(AssertSqlSafe(sql)).await.expect(sql);
}

#[tokio::test]
async fn the_table_says_what_happens_to_earlier_messages() {
    let database = servers::Database::sqlite().await;
    let pool = sqlx::SqlitePool::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    let message = || claim("shop", "42");
    let template = |text| Template::new(text, &[&"42"]).unwrap();
    let ordered = |entity: &str| Claim::in_sequence("shop", entity, 2000).unwrap();
    let at = |time: UnixSeconds| Claim::in_sequence("shop", "a", time).unwrap().ties(Ties::Skip);
    let at_millis = Claim::in_sequence("shop", "a", UnixMillis(1999)).unwrap().ties(Ties::Skip);

    for (edit, before, after, expected) in [
        ("wait", message(), message().wait(Duration::ZERO), "duplicate"),
        ("a field's name", claim("shop", template("{id}")), claim("shop", template("{event.key}")), "duplicate"),
        ("the name", message(), claim("store", "42"), "processed"),
        ("a type with the same text", message(), claim("shop", 42_u64), "duplicate"),
        ("a type with other text", message(), claim("shop", b"42"), "processed"),
        ("the key's template", message(), claim("shop", template("order:{id}")), "processed"),
        ("a sender", message(), message().sender("stripe"), "processed"),
        ("a sequence for the key", message(), ordered("a"), "processed"),
        ("a key beside the sequence", ordered("a"), message().sequence("a", 2000).ties(Ties::Skip), "stale"),
        ("a key for the sequence", ordered("a"), message(), "processed"),
        ("ties that run", ordered("a"), message().sequence("a", 2000).ties(Ties::Run), "processed"),
        ("another timestamp", at(UnixSeconds(2)), at_millis, "stale"),
        ("an older timestamp for an integer", ordered("a"), at(UnixSeconds(1000)), "processed"),
        ("a newer integer for a timestamp", at(UnixSeconds(1000)), ordered("a"), "stale"),
        ("the entity", ordered("a"), ordered("order-a"), "processed"),
        ("adding a fingerprint", message(), message().fingerprint(1), "duplicate"),
        ("removing a fingerprint", message().fingerprint(1), message(), "duplicate"),
        ("a fingerprint's template", message().fingerprint(1), message().fingerprint((2, 3)), "duplicate"),
        ("adding occurred_at", message(), message().occurred_at(days_ago(10)), "duplicate"),
        ("a lower retention", message(), message().retention(Duration::ZERO), "duplicate"),
    ] {
        execute(&pool, "DELETE FROM processed_messages; DELETE FROM processed_messages_positions").await;
        assert_eq!(run(&pool, before).await.unwrap(), PROCESSED, "{edit}");
        assert_eq!(run(&pool, after).await.unwrap().as_str(), expected, "{edit}");
        assert_eq!(purge(&pool).await.unwrap(), 0, "{edit}");
    }
    let with_replay = replay(&pool, &message().allow_replay_without_sender(), async |_| Ok::<_, sqlx::Error>(1)).await;
    assert_eq!(with_replay.unwrap(), Outcome::Duplicate);
}

#[tokio::test]
async fn a_renamed_function_and_a_converted_field_find_their_claims() {
    let db = Fixture::new().await;
    run(&db.app, claim("billing.grant_credit", "evt_1").sender("stripe")).await.unwrap();
    let event = Credit { id: "evt_1".to_owned(), cents: 500 };
    assert_eq!(credit_account(&db.app, &event).await.unwrap(), Outcome::Duplicate);

    run(&db.app, claim("billing.records", "evt_1")).await.unwrap();
    let deliver = async |id: &[u8]| on_record(&db.app, &Record { id: id.to_vec(), cents: 500 }).await;
    assert_eq!(deliver(b"evt_1").await.unwrap(), Outcome::Duplicate);
    assert_eq!(deliver(b"evt_2").await.unwrap(), PROCESSED);
    let error = deliver(b"\xff").await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
    assert_eq!(db.count("payments").await, 1);

    run(&db.app, claim("unconverted", b"evt_1")).await.unwrap();
    assert!(testing::stored(&db.app).await.unwrap().contains("consumer=unconverted key=6576745f31\n"));
}

#[tokio::test]
async fn an_integer_number_keeps_old_and_new_instances_in_one_order() {
    let db = Fixture::new().await;
    let start = days_ago(1).0;
    let old_instance = async |second: i64| {
        run(&db.app, claim("shop.orders", second).sequence("7", start + second).ties(Ties::Skip)).await.unwrap()
    };
    let new_instance = async |second: i64| {
        let created = UnixSeconds(start + second);
        let event = OrderChanged { id: second.to_string(), order: "7".to_owned(), created, status: "paid".to_owned() };
        order_changed(&db.app, &event).await.unwrap()
    };
    assert_eq!(old_instance(2).await, PROCESSED);
    assert_eq!(new_instance(1).await, Outcome::Stale);
    assert_eq!(new_instance(3).await, PROCESSED);
    assert_eq!(old_instance(4).await, PROCESSED);
}

#[tokio::test]
async fn a_prefix_keeps_a_fingerprint_of_another_type_from_rejecting_retries() {
    const BODY: &[u8] = br#"{"cents":500}"#;
    let db = Fixture::new().await;
    let old_instance = async |claim: Claim| {
        replay(&db.app, &claim.allow_replay_without_sender(), async |_| Ok::<_, sqlx::Error>(-1)).await
    };
    old_instance(claim("api.pay", "old").fingerprint(BODY)).await.unwrap();

    let body = json!({"cents": 500});
    let error = old_instance(claim("api.pay", "old").fingerprint(&body)).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
    assert_eq!(pay(&db.app, "old", &body).await.unwrap(), Outcome::Replayed(-1));

    assert_eq!(pay(&db.app, "new", &body).await.unwrap(), Outcome::Processed(1));
    assert_eq!(old_instance(claim("api.pay", "new").fingerprint(BODY)).await.unwrap(), Outcome::Replayed(1));
    let error = pay(&db.app, "new", &json!({"cents": 900})).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
}

#[tokio::test]
async fn a_prefix_keeps_a_replaced_parameter_from_rejecting_retries() {
    #[idempotent(key = "{key}", fingerprint = "{body}")]
    async fn by_body(_tx: &mut PgTransaction<'_>, key: &str, body: &str) -> sqlx::Result<()> {
        Ok(())
    }
    #[idempotent(key = "{key}", fingerprint = "{amount}")]
    async fn by_amount(_tx: &mut PgTransaction<'_>, key: &str, amount: i64) -> sqlx::Result<()> {
        Ok(())
    }
    #[idempotent(key = "{key}", fingerprint = "v2:{amount}")]
    async fn by_prefixed_amount(_tx: &mut PgTransaction<'_>, key: &str, amount: i64) -> sqlx::Result<()> {
        Ok(())
    }

    let db = Fixture::new().await;
    by_body(&db.app, "k", "amount=500").await.unwrap();

    // Each of the other handlers stands for the next version of the first.
    db.execute("UPDATE processed_messages SET consumer = 'tests-docs.by_amount'").await;
    let error = by_amount(&db.app, "k", 500).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");

    db.execute("UPDATE processed_messages SET consumer = 'tests-docs.by_prefixed_amount'").await;
    assert_eq!(by_prefixed_amount(&db.app, "k", 500).await.unwrap(), Outcome::Duplicate);
}

#[tokio::test]
async fn the_sql_works_on_postgres() {
    check_sql::<sqlx::Postgres>(servers::Database::postgres().await, &Recipes::read().extend_on_servers).await;
}

#[tokio::test]
async fn the_sql_works_on_mariadb() {
    check_sql::<sqlx::MySql>(servers::Database::mariadb().await, &Recipes::read().extend_on_servers).await;
}

#[tokio::test]
async fn the_sql_works_on_sqlite() {
    check_sql::<sqlx::Sqlite>(servers::Database::sqlite().await, &Recipes::read().extend_on_sqlite).await;
}

/// Runs each recipe beside another consumer, which it must leave alone.
async fn check_sql<DB: Database>(database: servers::Database, extend: &str)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let pool = Pool::<DB>::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    let recipes = Recipes::read();
    for consumer in ["other", "shop.orders", "shop.fulfil", "reports.balances"] {
        run(&pool, claim(consumer, 1).sequence("7", 2000).ties(Ties::Skip)).await.unwrap();
    }

    // As an upgrade from format 1 leaves it.
    execute(&pool, "UPDATE processed_messages_positions SET token = -1").await;
    execute(&pool, &recipes.convert_numbers).await;
    execute(&pool, &recipes.convert_entities).await;
    for (second, expected) in [(1999, Outcome::Stale), (2001, PROCESSED)] {
        let entity = Template::new("order:{event.order}", &[&"7"]).unwrap();
        let message = Claim::in_sequence("shop.orders", entity, UnixSeconds(second)).unwrap().ties(Ties::Skip);
        assert_eq!(run(&pool, message).await.unwrap(), expected);
    }

    for consumer in ["billing.refunds", "other"] {
        run(&pool, claim(consumer, "due").retention(Duration::ZERO)).await.unwrap();
    }
    execute(&pool, extend).await;
    servers::eventually("the other claim is purged", async || purge(&pool).await.unwrap() > 0).await;

    execute(&pool, &recipes.delete_claims).await;
    execute(&pool, &recipes.delete_positions).await;

    execute(&pool, "CREATE TABLE accounts (id int)").await;
    let reset = recipe("runbook", "Rebuild a projection", 0);
    let deletes: String = reset.lines().filter(|line| line.contains("DELETE")).collect();
    execute(&pool, &format!("BEGIN; {deletes} COMMIT")).await;
    let expected = "\
        claim consumer=billing.refunds key=due\n\
        claim consumer=other key=1\n\
        claim consumer=shop.orders key=1\n\
        position consumer=other entity=7 number=2000\n\
        position consumer=shop.orders entity=order:7 number=2001000000\n";
    assert_eq!(testing::stored(&pool).await.unwrap(), expected);
}
