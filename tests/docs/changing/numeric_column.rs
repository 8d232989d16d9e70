//! The steps for a wrong key, after the `key` column was made numeric on MariaDB.

use idempotent_runtime::migrate;
use servers::{Database, log};
use sqlx::MySqlPool;

use super::{Recipes, claim, execute, run};

/// Delivers messages in order, and returns those that ran.
async fn processed(pool: &MySqlPool, ids: &[&'static str]) -> Vec<&'static str> {
    let mut processed = Vec::new();
    for &id in ids {
        if run(pool, claim("shop.fulfil", id)).await.unwrap().is_processed() {
            processed.push(id);
        }
    }
    processed
}

#[tokio::test]
async fn the_repair_alone_repeats_a_message_and_the_steps_run_only_the_skipped_one() {
    const MESSAGES: [&str; 3] = ["01001", "1001", "7"];
    for (takes_the_steps, expected) in [(false, "01001"), (true, "1001")] {
        let database = Database::mariadb().await;
        let pool = MySqlPool::connect(database.url()).await.unwrap();
        migrate(&pool).await.unwrap();
        execute(&pool, "ALTER TABLE processed_messages MODIFY `key` bigint NOT NULL").await;
        let applied = processed(&pool, &MESSAGES).await;
        assert_eq!(applied, ["01001", "7"]);

        log::start();
        migrate(&pool).await.unwrap();
        let log = log::text();
        let (_, repair) = log.lines().find_map(|line| line.split_once("Repair: ")).unwrap();
        execute(&pool, repair).await;
        if takes_the_steps {
            execute(&pool, &Recipes::read().delete_claims).await;
            processed(&pool, &applied).await;
        }
        assert_eq!(processed(&pool, &MESSAGES).await, [expected]);
    }
}
