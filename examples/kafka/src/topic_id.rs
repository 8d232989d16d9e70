//! Notices that the topic was deleted and created again.
//!
//! The new topic reuses the old one's offsets. Once it has grown past a position, the client reports no error, and the
//! records up to that position would be skipped. Only the id that Kafka gives each topic tells the two apart.
//!
//! rdkafka has no call that returns the id, but librdkafka's debug log announces it before the topic's first record.
//! That line is not a stable interface, so a copy of this module needs a copy of `tests/kafka/recreation.rs`.

use std::sync::Mutex;

use consumer_support::{Shutdown, outage};
use sqlx::PgPool;
use tokio::sync::Notify;

use crate::handler::{CONSUMER, TOPIC};

/// How librdkafka prints an id that it does not know.
const UNKNOWN_ID: &str = "AAAAAAAAAAAAAAAAAAAAAA";

/// The id of the topic that one client reads.
#[derive(Default)]
pub(crate) struct TopicId {
    unchecked: Mutex<Option<String>>,
    pub(crate) changed: Notify,
}

impl TopicId {
    pub(crate) fn read_log(&self, line: &str) {
        if let Some((_, ids)) = line.split_once(&format!("Topic {TOPIC} changed id from "))
            && let Some((_, id)) = ids.split_once(" to ")
            && id != UNKNOWN_ID
        {
            *self.unchecked.lock().expect("no holder panics") = Some(id.to_owned());
            self.changed.notify_one();
        }
    }

    /// Fails if the client reads another topic than the one that the positions belong to.
    pub(crate) async fn check(&self, pool: &PgPool, shutdown: &Shutdown) -> anyhow::Result<()> {
        let Some(id) = self.unchecked.lock().expect("no holder panics").take() else { return Ok(()) };
        let stored = outage::retry_database(shutdown, || store_if_first(pool, &id)).await?;
        anyhow::ensure!(normalize(&stored) == normalize(&id), describe_recreation(&stored, &id));
        Ok(())
    }
}

/// An id is printed in base64, with `+/` by librdkafka and with `-_` by Kafka's tools. Either form may be stored.
fn normalize(id: &str) -> String {
    id.replace('+', "-").replace('/', "_")
}

/// Returns the id that is stored afterwards.
async fn store_if_first(pool: &PgPool, id: &str) -> sqlx::Result<String> {
    // Unlike `DO NOTHING`, an update that changes nothing returns the existing row.
    let upsert = "INSERT INTO topic_ids VALUES ($1, $2)
                  ON CONFLICT (topic) DO UPDATE SET id = topic_ids.id RETURNING id";
    sqlx::query_scalar(upsert).bind(TOPIC).bind(id).fetch_one(pool).await
}

/// The old dead letters must go, because they would stand for the new records at their offsets. Their copy is named
/// after the old id, so that a second run fails instead of having the new records applied twice. The work is one
/// statement, because a client may carry on after that error. `COMMIT` is for a client without autocommit.
fn describe_recreation(old: &str, new: &str) -> String {
    format!(
        "`{TOPIC}` was deleted and created again: its id is {new}, but the positions belong to {old}. If it is a copy \
         with the same records at the same offsets, only delete its row from `topic_ids`. Otherwise, stop every \
         consumer and run this to read it from its beginning:\n\
         BEGIN;\n\
         DO $$ BEGIN\n\
         CREATE TABLE \"dead_letters_{old}\" AS TABLE dead_letters;\n\
         DELETE FROM dead_letters;\n\
         DELETE FROM processed_messages_positions WHERE consumer = '{CONSUMER}';\n\
         DELETE FROM topic_ids WHERE topic = '{TOPIC}';\n\
         END $$;\n\
         COMMIT;"
    )
}

#[cfg(test)]
mod tests {
    use servers::PostgresFixture;

    use super::*;
    use crate::handler::SCHEMA;

    #[tokio::test]
    async fn an_id_is_the_same_in_both_alphabets() {
        let database = PostgresFixture::start().await;
        database.execute(SCHEMA).await;
        let check = async |id: &str| {
            let topic_id = TopicId::default();
            topic_id.read_log(&format!("Topic {TOPIC} changed id from {UNKNOWN_ID} to {id}"));
            topic_id.check(&database.pool, &Shutdown::new()).await
        };
        let forms = ["a+b/cAAAAAAAAAAAAAA+/A", "a-b_cAAAAAAAAAAAAAA-_A"];
        for stored in forms {
            database.execute("DELETE FROM topic_ids").await;
            for id in [stored].into_iter().chain(forms) {
                check(id).await.unwrap();
            }
            check("a/b+cAAAAAAAAAAAAAA+/A").await.unwrap_err();
            check("a_b-cAAAAAAAAAAAAAA-_A").await.unwrap_err();
        }
    }
}
