//! The partition script, which the page on deploying describes.

use idempotent_runtime::{Claim, Outcome, join, migrate, purge, replay};
use servers::{Server, Subscription, eventually, psql};
use sqlx::{AssertSqlSafe, Executor as _, PgPool};

use crate::harness::fixture::{Fixture, code_spans};

pub(crate) const PARTITION: &str = include_str!("../../../docs/partition.sql");

/// Returns the pattern for `pg_dump -t`, from the script's first comment.
pub(crate) fn dump_pattern() -> String {
    let pattern = code_spans(PARTITION).find_map(|code| code.strip_prefix("-t "));
    pattern.unwrap().trim_matches('\'').to_owned()
}

fn claim(id: i64) -> Claim {
    Claim::new("partitions", id).unwrap().sender("client")
}

async fn deliver(pool: &PgPool, id: i64) -> Outcome<i64> {
    replay(pool, &claim(id), async |_| Ok::<_, sqlx::Error>(id)).await.unwrap()
}

async fn migrated(database: &servers::Database) -> PgPool {
    let pool = PgPool::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    pool
}

pub(crate) async fn texts(pool: &PgPool, sql: &'static str) -> Vec<String> {
    sqlx::query_scalar(sql).fetch_all(pool).await.unwrap()
}

#[tokio::test]
async fn partitioning_keeps_claims_and_grants() {
    let db = Fixture::new().await;
    for id in 0..50 {
        deliver(&db.app, id).await;
    }

    db.execute(PARTITION).await;

    assert_eq!(db.count("pg_partition_tree('processed_messages') WHERE isleaf").await, 16);
    assert_eq!(db.count("pg_class WHERE relpersistence = 'u'").await, 0);
    migrate(&db.app).await.unwrap();
    for id in 0..50 {
        assert_eq!(deliver(&db.app, id).await, Outcome::Replayed(id));
    }
    assert_eq!(deliver(&db.app, 50).await, Outcome::Processed(50));
    db.execute("UPDATE processed_messages SET expires_at = '2020-01-01' WHERE key::int < 10").await;
    assert_eq!(purge(&db.app).await.unwrap(), 10);
    assert_eq!(db.count("processed_messages").await, 41);
}

#[tokio::test]
async fn a_refused_or_repeated_run_keeps_the_claims_although_psql_carries_on() {
    let db = Fixture::new().await;
    for id in 0..100 {
        deliver(&db.app, id).await;
    }
    for (preamble, error, partitions) in [
        ("CREATE SCHEMA tenant; SET search_path = tenant, public;", Some("first in search_path"), 0),
        ("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1;", Some("needs READ COMMITTED"), 0),
        ("CREATE VIEW claims AS TABLE processed_messages;", Some("other objects depend on it"), 0),
        ("DROP VIEW claims; SET default_transaction_isolation = serializable;", None, 16),
        ("", Some("already exists"), 16),
    ] {
        let errors = psql(db.database.url(), &format!("{preamble}\n{PARTITION}"));
        assert!(error.map_or(errors.is_empty(), |error| errors.contains(error)), "{preamble} {errors}");
        assert_eq!(db.count("pg_partition_tree('processed_messages') WHERE isleaf").await, partitions);
        for id in 0..100 {
            assert_eq!(deliver(&db.app, id).await, Outcome::Replayed(id), "{preamble}");
        }
    }
}

#[tokio::test]
async fn a_claim_in_flight_is_kept_at_every_default_isolation_level() {
    for level in ["read committed", "repeatable read", "serializable"] {
        let db = Fixture::new().await;
        let mut delivery = db.app.begin().await.unwrap();
        join(&mut delivery, &claim(1), async |_| Ok::<_, sqlx::Error>(())).await.unwrap();

        let mut session = db.owner.acquire().await.unwrap();
        session.execute(AssertSqlSafe(format!("SET default_transaction_isolation = '{level}'"))).await.unwrap();
        let commit = async {
            eventually("the script waits", async || db.count("pg_locks WHERE NOT granted").await > 0).await;
            delivery.commit().await
        };
        tokio::try_join!(session.execute(PARTITION), commit).unwrap();
        assert_eq!(deliver(&db.app, 1).await, Outcome::Duplicate, "{level}");
    }
}

#[tokio::test]
async fn subscribers_keep_receiving_claims() {
    const CLAIMS: &str = "SELECT claim::text FROM processed_messages AS claim ORDER BY key";
    let server = Server::own_postgres_with(Subscription::SERVER_OPTIONS).await;
    for tables in [
        "TABLE processed_messages, processed_messages_positions",
        "TABLES IN SCHEMA public",
        "ALL TABLES",
        "ALL TABLES WITH (publish_via_partition_root)",
    ] {
        let (source, target) = (server.database().await, server.database().await);
        let (primary, copy) = (migrated(&source).await, migrated(&target).await);
        primary.execute(AssertSqlSafe(format!("CREATE PUBLICATION service FOR {tables}"))).await.unwrap();
        let subscription = Subscription::create(&source, "service", &target).await;

        for id in 0..40 {
            if id == 20 {
                primary.execute(PARTITION).await.unwrap();
            }
            deliver(&primary, id).await;
        }
        primary.execute("UPDATE processed_messages SET expires_at = '2020-01-01' WHERE key::int < 10").await.unwrap();
        assert_eq!(purge(&primary).await.unwrap(), 10);

        subscription.catch_up().await;
        assert_eq!(texts(&copy, CLAIMS).await, texts(&primary, CLAIMS).await, "{tables}");
        assert_eq!(deliver(&copy, 39).await, Outcome::Replayed(39));

        let error = copy.execute(PARTITION).await.unwrap_err();
        assert!(error.to_string().contains("before subscribing"), "{error}");
    }
}

#[tokio::test]
async fn a_later_publication_can_be_subscribed_to_only_if_it_publishes_via_the_root() {
    let server = Server::own_postgres_with(Subscription::SERVER_OPTIONS).await;
    let (source, target) = (server.database().await, server.database().await);
    let (primary, copy) = (migrated(&source).await, migrated(&target).await);
    primary.execute(PARTITION).await.unwrap();
    primary.execute("CREATE PUBLICATION service FOR TABLE processed_messages").await.unwrap();

    let url = source.url();
    let subscribe =
        format!("CREATE SUBSCRIPTION service CONNECTION '{url}' PUBLICATION service WITH (create_slot = false)");
    let error = copy.execute(AssertSqlSafe(subscribe)).await.unwrap_err();
    assert_eq!(error.as_database_error().unwrap().code().unwrap(), "42P01", "{error}");

    primary.execute("ALTER PUBLICATION service SET (publish_via_partition_root = true)").await.unwrap();
    let subscription = Subscription::create(&source, "service", &target).await;
    deliver(&primary, 1).await;
    subscription.catch_up().await;
    assert_eq!(deliver(&copy, 1).await, Outcome::Replayed(1));
}

#[tokio::test]
async fn publications_stay_the_same_or_the_recipe_stops() {
    const PUBLISHED: &str = "SELECT published::text FROM pg_publication_tables AS published ORDER BY 1";
    let db = Fixture::new().await;
    let publish = r#"
        CREATE PUBLICATION "one tenant's" FOR TABLE processed_messages (consumer, sender, key) WHERE (sender = 'a%');
        CREATE TABLE events (day int) PARTITION BY LIST (day);
        CREATE TABLE all_events PARTITION OF events DEFAULT;
        CREATE PUBLICATION unrelated FOR TABLE events"#;
    db.execute(publish).await;
    let before = texts(&db.owner, PUBLISHED).await;

    for (obstacle, advice) in [
        ("ALTER PUBLICATION unrelated ADD TABLE processed_messages", "publish_via_partition_root"),
        ("CREATE SCHEMA tenant; SET search_path = tenant, public", "search_path"),
    ] {
        let mut tx = db.owner.begin().await.unwrap();
        tx.execute(obstacle).await.unwrap();
        let error = tx.execute(PARTITION).await.unwrap_err();
        assert!(error.to_string().contains(advice), "{error}");
        tx.rollback().await.unwrap();
    }

    db.execute(PARTITION).await;
    assert_eq!(texts(&db.owner, PUBLISHED).await, before);
}
