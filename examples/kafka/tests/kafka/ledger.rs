//! Records every credit in the database, so that a test sees which records took effect, and in what order.
//!
//! Each partition has its own account, and a credit's amount identifies its record.

use servers::Service;

use crate::setup::Setup;

pub(crate) const ENTRIES: &str = "SELECT count(*) FROM ledger";

/// The account's row stays locked until the commit, so its entries are numbered in the order of their commits.
const SCHEMA: &str = "
    CREATE TABLE ledger (id serial, account text, cents bigint);
    CREATE FUNCTION add_entry() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        INSERT INTO ledger (account, cents) VALUES (NEW.name, NEW.cents - coalesce(OLD.cents, 0));
        RETURN NULL;
    END $$;
    CREATE TRIGGER add_entry AFTER INSERT OR UPDATE ON accounts FOR EACH ROW EXECUTE FUNCTION add_entry()";

pub(crate) fn credit(partition: i32, cents: i64) -> String {
    format!(r#"{{"account":"{partition}","cents":{cents}}}"#)
}

impl Setup {
    /// Starts the first consumer, which creates `accounts`. Call this before publishing.
    pub(crate) async fn start_consumer_with_ledger(&self) -> Service {
        let consumer = self.start_consumer("8").await;
        self.database.execute(SCHEMA).await;
        consumer
    }

    pub(crate) async fn publish_amounts(&self, partition: i32, amounts: impl IntoIterator<Item = i64>) {
        for cents in amounts {
            self.publish(partition, &credit(partition, cents)).await;
        }
    }

    /// Returns the amounts that took effect.
    pub(crate) async fn amounts(&self, partition: i32) -> Vec<i64> {
        let query = sqlx::query_scalar("SELECT cents FROM ledger WHERE account = $1::text ORDER BY id");
        query.bind(partition).fetch_all(&self.database.pool).await.unwrap()
    }

    /// Waits until the partition's position is `offset`, and panics if it goes further.
    pub(crate) async fn wait_for_position(&self, partition: i32, offset: usize) {
        let next = format!("SELECT number + 1 FROM processed_messages_positions WHERE entity = 'credits/{partition}'");
        self.database.wait_for(&next, offset + 1).await;
        assert_eq!(self.database.number(&next).await, offset + 1);
    }
}
