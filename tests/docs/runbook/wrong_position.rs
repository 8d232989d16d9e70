//! The mistakes in "With a sequence" that would repeat or lose an entry of a ledger. Each fails, or the check shows it.

use idempotent_runtime::{Claim, Outcome, Ties, deliver, migrate};
use sqlx::mysql::MySqlConnectOptions;
use sqlx::{AssertSqlSafe, ColumnIndex, Decode, Executor, MySqlPool, Pool, Row as _, Type};

use super::listings::{Ported, Repair, position_query, set_position};

const CONSUMER: &str = "ledger.book";
const TENANT: &str = "acme";
const ACCOUNT: &str = "ACME 7";
const STORED_ACCOUNT: &str = "ACME%207";

fn entry(account: &str, number: i64) -> Claim {
    Claim::in_sequence(CONSUMER, account, number).unwrap().sender(TENANT)
}

struct Ledger<DB: Ported> {
    pool: Pool<DB>,
}

impl<DB: Ported> Ledger<DB>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> i64: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
{
    async fn start_with(&self, numbers: &[i64]) {
        self.pool.execute("DELETE FROM entries; DELETE FROM processed_messages_positions").await.unwrap();
        self.send(numbers).await;
    }

    async fn send(&self, numbers: &[i64]) {
        for &number in numbers {
            let insert = AssertSqlSafe(format!("INSERT INTO entries VALUES ({number})"));
            let claim = entry(ACCOUNT, number).consecutive_from(1);
            Box::pin(deliver(&self.pool, &claim, async |tx| tx.execute(insert).await.map(drop))).await.unwrap();
        }
    }

    async fn numbers(&self, query: &str) -> Vec<i64> {
        self.pool.fetch_all(AssertSqlSafe(query)).await.unwrap().iter().map(|row| row.get(0)).collect()
    }

    async fn entries(&self) -> Vec<i64> {
        self.numbers("SELECT number FROM entries ORDER BY 1").await
    }

    async fn look_up(&self, pasted: &str) -> Option<i64> {
        self.numbers(&position_query(CONSUMER, TENANT, pasted)).await.pop()
    }

    /// Changes the effects and sets the position, in one transaction.
    async fn repair(&self, effects: &str, claim: &Claim, from: Option<i64>, to: i64) -> anyhow::Result<()> {
        let mut repair = Repair::begin(&self.pool).await;
        repair.execute(effects).await;
        let result = repair.set_position(CONSUMER, claim, from, to).await;
        repair.finish(result).await
    }

    /// The consumer is restarted after the look-up, and applies a number that the operator's list lacks.
    async fn check_restart_before_a_rerun(&self) {
        self.start_with(&[1, 2, 3]).await;
        let from = self.look_up(STORED_ACCOUNT).await;
        self.send(&[4]).await;
        let undo = "DELETE FROM entries WHERE number IN (2, 3)";
        self.repair(undo, &entry(ACCOUNT, 1), from, 1).await.unwrap_err();
        self.send(&[2, 3, 4]).await;
        assert_eq!(self.entries().await, [1, 2, 3, 4]);

        let from = self.look_up(STORED_ACCOUNT).await;
        self.repair("DELETE FROM entries WHERE number > 1", &entry(ACCOUNT, 1), from, 1).await.unwrap();
        self.send(&[2, 3, 4, 4]).await;
        assert_eq!(self.entries().await, [1, 2, 3, 4]);
    }

    /// The consumer applies the first of two entries that the operator is about to book by hand.
    async fn check_restart_before_settling(&self) {
        for (history, next) in [(&[][..], 1), (&[1], 2)] {
            self.start_with(history).await;
            let from = self.look_up(STORED_ACCOUNT).await;
            self.send(&[next]).await;
            let last = next + 1;
            let book = format!("INSERT INTO entries VALUES ({next}), ({last})");
            self.repair(&book, &entry(ACCOUNT, last), from, last).await.unwrap_err();
            assert_eq!(self.entries().await, Vec::from_iter(1..=next));
        }
    }

    /// The console needs the stored form, and a claim needs the message's own.
    async fn check_entity_in_the_wrong_form(&self) {
        let book = "INSERT INTO entries VALUES (3)";
        self.start_with(&[1, 2]).await;
        assert_eq!([self.look_up(ACCOUNT).await, self.look_up(STORED_ACCOUNT).await], [None, Some(2)]);
        self.repair(book, &entry(ACCOUNT, 3), None, 3).await.unwrap_err();
        self.repair(book, &entry(STORED_ACCOUNT, 3), Some(2), 3).await.unwrap_err();
        assert_eq!(self.entries().await, [1, 2]);

        self.repair(book, &entry(ACCOUNT, 3), Some(2), 3).await.unwrap();
        self.send(&[3, 4]).await;
        assert_eq!(self.entries().await, [1, 2, 3, 4]);
    }

    /// No row can contradict a first position. The page's check is a delivery on a copy, for which this database stands.
    async fn check_wrong_first_position(&self) {
        let keyed = Claim::new(CONSUMER, "entry-1").unwrap().sender(TENANT).sequence(ACCOUNT, 1).ties(Ties::Skip);
        for message in [entry(ACCOUNT, 1), entry(ACCOUNT, 1).consecutive_from(1), keyed] {
            for (claim, expected) in [
                (entry(ACCOUNT, 1), Outcome::Stale),
                (entry(STORED_ACCOUNT, 1), Outcome::Processed(())),
                (entry(ACCOUNT, 1).sender("globex"), Outcome::Processed(())),
            ] {
                self.start_with(&[]).await;
                self.repair("DELETE FROM processed_messages", &claim, None, 1).await.unwrap();
                let delivery = deliver(&self.pool, &message, async |_| Ok::<_, sqlx::Error>(()));
                assert_eq!(Box::pin(delivery).await.unwrap(), expected);
            }
        }
    }

    async fn check(database: servers::Database) {
        let ledger = Self { pool: Pool::connect(database.url()).await.unwrap() };
        migrate(&ledger.pool).await.unwrap();
        ledger.pool.execute("CREATE TABLE entries (number bigint)").await.unwrap();
        ledger.check_restart_before_a_rerun().await;
        ledger.check_restart_before_settling().await;
        ledger.check_entity_in_the_wrong_form().await;
        ledger.check_wrong_first_position().await;
    }
}

#[tokio::test]
async fn a_restarted_consumer_or_a_wrong_entity_is_noticed() {
    Ledger::<sqlx::Postgres>::check(servers::Database::postgres().await).await;
    Ledger::<sqlx::MySql>::check(servers::Database::mariadb().await).await;
    Ledger::<sqlx::Sqlite>::check(servers::Database::sqlite().await).await;
}

/// MySQL counts either the rows that matched, which is sqlx's default, or those that changed.
#[tokio::test]
async fn a_position_moves_only_from_its_number_however_mysql_counts_rows() {
    for found_rows in [true, false] {
        let database = servers::Database::mariadb().await;
        let options: MySqlConnectOptions = database.url().parse().unwrap();
        let pool = MySqlPool::connect_with(options.found_rows(found_rows)).await.unwrap();
        migrate(&pool).await.unwrap();

        let claim = entry(ACCOUNT, 5);
        for (from, to, succeeds) in [(None, 4, true), (None, 4, false), (Some(4), 5, true), (Some(4), 5, false)] {
            assert_eq!(set_position(&pool, CONSUMER, &claim, from, to).await.is_ok(), succeeds, "{from:?} to {to}");
        }
        assert_eq!(deliver(&pool, &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap(), Outcome::Stale);
    }
}
