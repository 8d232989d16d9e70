//! Databases that are loaded from the fixtures.

use std::assert_matches;
use std::collections::BTreeSet;
use std::path::PathBuf;

use idempotent_runtime::{Database, Error, Outcome, Template, migrate, position_of, purge};
use sqlx::migrate::{Migrate, Migrator};
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, MySql, Pool, Postgres, Row as _, Sqlite};

use crate::golden::format2::{PAYMENTS, Payment, Receipt, SNOWFLAKE, consume, deliver_all, import, pay, plain};

/// What the tests need to know about a database.
pub(crate) trait Engine: Database<Connection: Migrate> {
    /// The name of its fixtures and of its folder of migrations.
    const FILE_NAME: &str;
    /// The fingerprint of a claim in lower-case hexadecimal, or the empty string.
    const HEX_FINGERPRINT: &str;
    /// Describes the columns and indexes of the library's tables.
    const DESCRIBE: &str;
    /// Lists the indexes on `processed_messages (expires_at)`.
    const EXPIRY_INDEXES: &str;
    /// Drops that index, under the name of either release.
    const DROP_EXPIRY_INDEX: &str;

    async fn create() -> servers::Database;

    /// Runs statements, and returns each row with `|` between its columns.
    async fn rows(pool: &Pool<Self>, sql: &str) -> Vec<String>;
}

macro_rules! engine_functions {
    ($create:ident) => {
        async fn create() -> servers::Database {
            servers::Database::$create().await
        }

        async fn rows(pool: &Pool<Self>, sql: &str) -> Vec<String> {
            let mut lines = Vec::new();
            for row in sqlx::raw_sql(AssertSqlSafe(sql)).fetch_all(pool).await.expect(sql) {
                let column = |index| row.get_unchecked::<Option<String>, _>(index).unwrap_or_else(|| "NULL".into());
                lines.push((0..row.len()).map(column).collect::<Vec<_>>().join("|"));
            }
            lines
        }
    };
}

impl Engine for Postgres {
    const FILE_NAME: &str = "postgres";
    const HEX_FINGERPRINT: &str = "coalesce(encode(fingerprint, 'hex'), '')";
    const DESCRIBE: &str = "
        SELECT table_name, column_name, data_type, is_nullable, column_default, collation_name
        FROM information_schema.columns WHERE table_name LIKE 'processed_messages%' ORDER BY 1, ordinal_position;
        SELECT indexdef FROM pg_indexes WHERE tablename LIKE 'processed_messages%' ORDER BY 1";
    const EXPIRY_INDEXES: &str =
        "SELECT 1 FROM pg_indexes WHERE tablename = 'processed_messages' AND indexdef LIKE '%(expires_at)'";
    const DROP_EXPIRY_INDEX: &str =
        "DROP INDEX IF EXISTS processed_messages_expires_at, processed_messages_expires_at_idx";
    engine_functions!(postgres);
}

impl Engine for MySql {
    const FILE_NAME: &str = "mysql";
    const HEX_FINGERPRINT: &str = "coalesce(lower(hex(fingerprint)), '')";
    const DESCRIBE: &str = "
        SELECT table_name, column_name, column_type, is_nullable, column_default, collation_name LIKE '%bin'
        FROM information_schema.columns WHERE table_schema = database() AND table_name LIKE 'processed_messages%'
        ORDER BY 1, ordinal_position;
        SELECT table_name, index_name, column_name
        FROM information_schema.statistics WHERE table_schema = database() AND table_name LIKE 'processed_messages%'
        ORDER BY 1, 2, seq_in_index";
    const EXPIRY_INDEXES: &str = "SHOW INDEX FROM processed_messages WHERE column_name = 'expires_at'";
    const DROP_EXPIRY_INDEX: &str = "DROP INDEX expires_at ON processed_messages";
    engine_functions!(mariadb);
}

impl Engine for Sqlite {
    const FILE_NAME: &str = "sqlite";
    const HEX_FINGERPRINT: &str = "lower(hex(fingerprint))";
    const DESCRIBE: &str = "
        SELECT t.name, t.wr, t.strict, c.* FROM pragma_table_list AS t, pragma_table_info(t.name) AS c
        WHERE t.name LIKE 'processed_messages%' ORDER BY 1, cid;
        SELECT i.name, c.name FROM pragma_index_list('processed_messages') AS i, pragma_index_info(i.name) AS c
        ORDER BY 1, seqno";
    const EXPIRY_INDEXES: &str =
        "SELECT 1 FROM sqlite_schema WHERE tbl_name = 'processed_messages' AND sql LIKE '%(expires_at)'";
    const DROP_EXPIRY_INDEX: &str = "DROP INDEX processed_messages_expires_at";
    engine_functions!(sqlite);
}

/// A database that belongs to one test.
pub(crate) struct TestDb<DB: Engine> {
    pub(crate) pool: Pool<DB>,
    pub(crate) database: servers::Database,
}

impl<DB: Engine> TestDb<DB> {
    pub(crate) async fn empty() -> Self {
        let database = DB::create().await;
        Self { pool: Pool::connect(database.url()).await.unwrap(), database }
    }

    /// Loads a folder of `fixtures`.
    pub(crate) async fn load(fixture: &str) -> Self {
        let db = Self::empty().await;
        let path = format!("{}/compat/fixtures/{fixture}/{}.sql", env!("CARGO_MANIFEST_DIR"), DB::FILE_NAME);
        db.run(&std::fs::read_to_string(&path).expect(&path)).await;
        db
    }

    /// Connects as another instance of a service would, with a single connection.
    pub(crate) async fn instance(&self) -> Pool<DB> {
        PoolOptions::new().max_connections(1).connect(self.database.url()).await.unwrap()
    }

    pub(crate) async fn expiry_indexes(&self) -> usize {
        self.run(DB::EXPIRY_INDEXES).await.len()
    }

    pub(crate) async fn run(&self, sql: &str) -> Vec<String> {
        DB::rows(&self.pool, sql).await
    }

    /// The claims and positions, without the handlers' names and the columns that depend on the clock or on chance.
    pub(crate) async fn contents(&self) -> Vec<String> {
        let sql = format!(
            "SELECT consumer, sender, claim.key, {}, value FROM processed_messages AS claim ORDER BY 1, 2, 3;
             SELECT consumer, sender, entity, number FROM processed_messages_positions WHERE consumer <> ''
             ORDER BY 1, 2, 3",
            DB::HEX_FINGERPRINT
        );
        self.run(&sql).await
    }

    /// The records of these names, without the random start of their sender and their time.
    pub(crate) async fn records(&self, names: &[&str]) -> BTreeSet<String> {
        let sql = "SELECT sender, entity, number, token FROM processed_messages_positions WHERE consumer = ''";
        let mut records = self.run(sql).await;
        records.retain(|record| names.iter().any(|name| record.contains(&format!("|{name}|"))));
        assert!(records.len() >= names.len(), "{records:?}");
        records
            .iter()
            .map(|record| record.trim_start_matches(|char: char| char.is_ascii_hexdigit()).to_owned())
            .collect()
    }
}

/// Lets this process, which has default names, deliver to tables that `migrate` must not touch.
pub(crate) async fn allow_deliveries() {
    migrate(&TestDb::<Sqlite>::empty().await.pool).await.unwrap();
}

/// Checks that the rows of a fixture still decide deliveries, and that new messages run.
pub(crate) async fn assert_fixture_is_effective<DB: Engine>(pool: &Pool<DB>) {
    allow_deliveries().await;
    let expected = [&["duplicate"; 10][..], &["replayed"; 2], &["duplicate"; 2], &["stale"; 2], &["duplicate"]];
    assert_eq!(deliver_all(pool).await.unwrap(), expected.concat());

    for payment in PAYMENTS {
        let receipt = Receipt { cents: payment.cents, note: payment.note.map(str::to_owned) };
        assert_eq!(pay(pool, &payment).await.unwrap(), Outcome::Replayed(receipt));
        let error = pay(pool, &Payment { cents: 900, ..payment }).await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
    }

    let entity = Template::new("{topic}/0", &[&"eu/orders"]).unwrap();
    assert_eq!(position_of(pool, "tests.consume", "", entity).await.unwrap(), Some(41));
    for (topic, last) in [("eu/orders", 41), ("posts", SNOWFLAKE)] {
        assert_eq!(consume(pool, topic, last - 1).await.unwrap(), Outcome::Stale);
        assert_eq!(consume(pool, topic, last + 1).await.unwrap(), Outcome::Processed(()));
    }

    let payment = Payment { id: "new", cents: 1, note: Some("é") };
    assert_eq!(pay(pool, &payment).await.unwrap().as_str(), "processed");
    assert_eq!(import(pool, vec![1, 3, 2]).await.unwrap().output, Some(vec![3]));

    assert_eq!(purge(pool).await.unwrap(), 1);
    assert_eq!(plain(pool, "evt_1").await.unwrap(), Outcome::Duplicate);
    assert_eq!(pay(pool, &payment).await.unwrap().as_str(), "replayed");
}

/// Reads the crate's SQL files with sqlx's migrator.
pub(crate) async fn migrator<DB: Engine>() -> Migrator {
    let folder = PathBuf::from_iter([env!("CARGO_MANIFEST_DIR"), "../idempotent-runtime/migrations", DB::FILE_NAME]);
    Migrator::new(folder).await.unwrap()
}

/// Returns the SQL block of `docs/upgrading.md` that has this index, counted from a heading.
pub(crate) fn upgrade_sql(heading: &str, index: usize) -> &'static str {
    let (_, rest) = include_str!("../../docs/upgrading.md").split_once(&format!("# {heading}\n")).expect(heading);
    rest.split("```sql").nth(index + 1).and_then(|block| block.split("```").next()).expect(heading)
}

#[track_caller]
pub(crate) fn assert_not_migrated(error: &sqlx::Error, text: &str) {
    assert_matches!(Error::find(error), Some(Error::NotMigrated { .. }), "{error}");
    assert!(error.to_string().contains(text), "{error}");
}
