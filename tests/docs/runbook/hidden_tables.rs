//! The repair for a service that has used two sets of tables, one of which another service uses too.

use std::assert_matches;
use std::time::Duration;

use idempotent_runtime::{Claim, Error, Outcome, Ties, deliver, migrate, migrate_in, position_of, purge, replay};
use sqlx::{AssertSqlSafe, Executor as _, PgPool, Row as _};

use crate::deploying::migrator;
use crate::harness::fixture::{Fixture, grants, recipe};

const PROCESSED: Outcome<()> = Outcome::Processed(());

fn payment(key: &str) -> Claim {
    Claim::new("billing.credit", key).unwrap().sender("stripe").fingerprint("content")
}

/// Returns the id of the payment.
async fn pay(pool: &PgPool, claim: Claim) -> sqlx::Result<Outcome<i64>> {
    let insert = sqlx::query_scalar("INSERT INTO payments (cents) VALUES (1) RETURNING id");
    replay(pool, &claim, async |tx| insert.fetch_one(&mut **tx).await).await
}

async fn book(pool: &PgPool, ledger: &str, version: i64) -> sqlx::Result<Outcome<()>> {
    deliver(pool, &Claim::in_sequence("ledger.book", ledger, version)?.consecutive_from(1), async |_| Ok(())).await
}

async fn other_service(pool: &PgPool) -> Outcome<()> {
    let claim = Claim::new("mail.send", "twice").unwrap().sequence("behind", 1).ties(Ties::Skip);
    deliver(pool, &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap()
}

#[tokio::test]
async fn the_service_can_go_back_to_the_old_tables() {
    repair("billing,public", "public", 1).await;
}

#[tokio::test]
async fn the_service_can_keep_the_new_tables() {
    repair("public", "billing,public", 3).await;
}

/// Leaves claims and positions in both sets. The message `twice` becomes payments 1 and 3.
async fn use_both_sets(old: &PgPool, new: &PgPool) {
    pay(old, payment("twice").retention(Duration::ZERO)).await.unwrap();
    pay(old, payment("old")).await.unwrap();
    assert_eq!(pay(new, payment("twice")).await.unwrap(), Outcome::Processed(3));
    pay(new, payment("new")).await.unwrap();

    let ledgers = [
        (old, "old", 2),
        (old, "behind", 2),
        (old, "ahead", 1),
        (new, "new", 2),
        (new, "behind", 1),
        (new, "ahead", 2),
    ];
    for (pool, ledger, last) in ledgers {
        for version in 1..=last {
            assert_eq!(book(pool, ledger, version).await.unwrap(), PROCESSED);
        }
    }
    let error = book(new, "old", 3).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::SequenceGap { .. }), "{error}");
}

async fn repair(old_path: &str, new_path: &str, kept_payment: i64) {
    let doubled = recipe("runbook", "New tables hide the old ones", 0);
    let copy = recipe("runbook", "New tables hide the old ones", 1);
    let schema_in_use = recipe("runbook", "New tables hide the old ones", 2);
    let db = Fixture::new().await;
    migrate_in(&db.owner, "billing").await.unwrap();
    db.execute(&grants().replace(" ON ", " ON billing.")).await;
    let service = db.app_with_path("billing,public");
    let find_schema = async || service.fetch_one(AssertSqlSafe(&*schema_in_use)).await.unwrap().get::<String, _>(0);
    assert_eq!(find_schema().await, "public", "the check notices a missing `USAGE`");
    db.execute("GRANT USAGE ON SCHEMA billing TO app").await;

    use_both_sets(&db.app_with_path(old_path), &db.app_with_path(new_path)).await;
    assert_eq!(other_service(&db.app).await, PROCESSED);

    let column = async |sql: &str, index: usize| {
        let rows = db.owner.fetch_all(AssertSqlSafe(sql)).await.unwrap();
        let mut values: Vec<String> = rows.iter().map(|row| row.get(index)).collect();
        values.sort();
        values
    };
    let failing = copy.replace("FROM public.processed_messages_positions", "FROM mistyped");
    assert!(servers::psql(db.database.url(), &failing).contains("does not exist"));
    for _ in 0..2 {
        assert_eq!(column(&doubled, 2).await, ["twice"]);
        assert_eq!(column(&doubled, 4).await, [kept_payment.to_string()]);
        assert_eq!(servers::psql(db.database.url(), &format!("\\set AUTOCOMMIT off\n{copy}")), "");
    }
    assert_eq!(find_schema().await, "billing");

    assert_eq!(purge(&service).await.unwrap(), 0, "`twice` has the later expiry");
    for (key, id) in [("twice", kept_payment), ("old", 2), ("new", 4)] {
        assert_eq!(pay(&service, payment(key)).await.unwrap(), Outcome::Replayed(id));
        let error = pay(&service, payment(key).fingerprint("other content")).await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
    }
    for ledger in ["old", "new", "behind", "ahead"] {
        assert_eq!(book(&service, ledger, 2).await.unwrap(), Outcome::Stale, "{ledger}");
        assert_eq!(book(&service, ledger, 3).await.unwrap(), PROCESSED, "{ledger}");
    }
    assert_eq!(other_service(&db.app).await, Outcome::Duplicate);
    assert_eq!(position_of(&db.app, "mail.send", "", "behind").await.unwrap(), Some(1));
    assert_eq!(other_service(&service).await, PROCESSED, "the other service's rows were not copied");
}

/// Returns a database with a second set of tables in `billing`, which the service may use.
async fn two_sets() -> Fixture {
    let db = Fixture::new().await;
    migrate_in(&db.owner, "billing").await.unwrap();
    db.execute("GRANT USAGE ON SCHEMA billing TO app").await;
    db.execute(&grants().replace(" ON ", " ON billing.")).await;
    db
}

#[tokio::test]
async fn the_migrator_hides_the_services_own_tables_if_another_schema_comes_first() {
    let db = two_sets().await;
    db.execute("GRANT CREATE ON SCHEMA billing, public TO app").await;
    let migrator = migrator(&["CREATE TABLE credits (cents int)"]);
    migrator.run(&db.app).await.unwrap();
    db.execute("INSERT INTO credits VALUES (500)").await;

    for (path, credits) in [("public,billing", 1), ("billing,public", 0)] {
        let service = db.app_with_path(path);
        migrator.run(&service).await.unwrap();
        assert_eq!(service.fetch_all("SELECT * FROM credits").await.unwrap().len(), credits, "{path}");
    }
}

#[tokio::test]
async fn after_a_failed_migrate_restoring_the_path_is_enough() {
    let db = Fixture::new().await;
    db.execute("CREATE SCHEMA billing; GRANT USAGE ON SCHEMA billing TO app").await;
    pay(&db.app, payment("old")).await.unwrap();
    let moved = db.app_with_path("billing");
    migrate(&moved).await.unwrap_err();
    pay(&moved, payment("new")).await.unwrap_err();

    assert_eq!(pay(&db.app, payment("old")).await.unwrap(), Outcome::Replayed(1));
    assert_eq!(pay(&db.app, payment("new")).await.unwrap(), Outcome::Processed(2));
}

/// Reads the first `length` records of a topic with a position and a key for each offset. Returns the offsets that ran.
async fn read_topic(pool: &PgPool, length: i64) -> Vec<i64> {
    let mut processed = Vec::new();
    for offset in 0..length {
        let claim = Claim::new("ledger.book", format!("orders/0/{offset}")).unwrap().sequence("orders/0", offset);
        let claim = claim.ties(Ties::Skip);
        if deliver(pool, &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap().is_processed() {
            processed.push(offset);
        }
    }
    processed
}

#[tokio::test]
async fn the_rows_from_before_a_recreated_topic_must_stay_out_of_the_kept_set() {
    let copy = recipe("runbook", "New tables hide the old ones", 1);
    let delete_first = |schema: &str| {
        format!(
            "DELETE FROM {schema}.processed_messages_positions WHERE starts_with(entity, 'orders/');
             DELETE FROM {schema}.processed_messages WHERE starts_with(key, 'orders/');
             {copy}"
        )
    };
    for (abandoned, current, merge, expected) in [
        ("public", "billing", &copy, vec![]),
        ("public", "billing", &delete_first("public"), vec![2, 3]),
        ("billing", "public", &copy, vec![]),
        ("billing", "public", &delete_first("billing"), vec![2, 3]),
    ] {
        let db = two_sets().await;
        read_topic(&db.app_with_path(abandoned), 10).await;
        assert_eq!(read_topic(&db.app_with_path(current), 2).await, [0, 1]);
        db.execute(merge).await;
        assert_eq!(read_topic(&db.app_with_path("billing"), 4).await, expected, "{merge}");
    }
}
