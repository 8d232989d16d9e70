//! The steps for a wrong key, for two handlers that have shared a consumer name.

use idempotent_runtime::{Claim, Database, migrate};
use sqlx::{Executor, MySql, Pool, Postgres, Sqlite};

use super::{Recipes, claim, execute, run};
use crate::adopting::positions;

const SHARED: &str = "shop.fulfil";

/// Each handler's new name, and the messages that it has applied under the shared one.
const HANDLERS: [(&str, &[i64]); 2] = [("shop.mail", &[1, 2]), ("shop.stock", &[3])];

type Message = fn(&'static str, i64) -> Claim;

/// Delivers messages in order, and returns those that ran.
async fn processed<DB: Database>(pool: &Pool<DB>, message: Message, consumer: &'static str, ids: &[i64]) -> Vec<i64> {
    let mut processed = Vec::new();
    for &id in ids {
        if run(pool, message(consumer, id)).await.unwrap().is_processed() {
            processed.push(id);
        }
    }
    processed
}

async fn check<DB: Database>(database: servers::Database)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let pool = Pool::<DB>::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    let keyed: Message = |consumer, id| claim(consumer, id);
    let keyless: Message = |consumer, id| Claim::in_sequence(consumer, id, 1).unwrap();
    for message in [keyed, keyless] {
        assert_eq!(processed(&pool, message, SHARED, &[1, 2]).await, HANDLERS[0].1);
        assert_eq!(processed(&pool, message, SHARED, &[2, 3]).await, HANDLERS[1].1);
    }

    // The rows of both are rebuilt.
    execute(&pool, &Recipes::read().delete_claims).await;
    execute(&pool, &Recipes::read().delete_positions).await;
    for (consumer, applied) in HANDLERS {
        processed(&pool, keyed, consumer, applied).await;
        positions::import(&pool, applied.iter().map(|&id| keyless(consumer, id))).await.unwrap();
    }

    for message in [keyed, keyless] {
        assert_eq!(processed(&pool, message, "shop.mail", &[1, 2, 4, 4]).await, [4]);
        assert_eq!(processed(&pool, message, "shop.stock", &[2, 3, 4, 2]).await, [2, 4]);
        // A handler for which the steps were not taken would repeat its messages.
        assert_eq!(processed(&pool, message, SHARED, &[1, 2]).await, [1, 2]);
    }
}

#[tokio::test]
async fn after_the_steps_for_both_only_skipped_and_new_messages_run() {
    check::<Postgres>(servers::Database::postgres().await).await;
    check::<MySql>(servers::Database::mariadb().await).await;
    check::<Sqlite>(servers::Database::sqlite().await).await;
}
