//! A claim is durable by the time its duplicate is acknowledged.

use idempotent_runtime::{Outcome, deliver_each};
use servers::Server;
use sqlx::{AssertSqlSafe, Executor as _, MySqlPool};

use crate::suite::harness::{claim, deliver_to};

/// Without a binary log, InnoDB makes a commit visible before it is durable. Delaying the log flush widens that
/// window.
#[tokio::test]
async fn claim_seen_by_a_duplicate_survives_a_crash() {
    let mut server = Server::own_mariadb().await;
    let database = server.database().await;
    let pool = MySqlPool::connect(database.url()).await.unwrap();
    idempotent_runtime::migrate(&pool).await.unwrap();
    let deliver = async |key: &str| deliver_to(&pool, key, async |_| Ok(())).await.unwrap();
    let set_flush_at_commit = async |enabled: bool| {
        let sql = format!(
            "SET GLOBAL innodb_flush_log_at_timeout = 2700, GLOBAL innodb_flush_log_at_trx_commit = {}",
            i32::from(enabled)
        );
        pool.execute(AssertSqlSafe(sql)).await.unwrap();
    };
    let mut lost_claims = 0;
    for batch in [false, true] {
        let [seen, unseen] = ["seen", "unseen"].map(|key| format!("{key}{batch}"));
        set_flush_at_commit(false).await;
        assert!(deliver(&seen).await.is_processed());
        set_flush_at_commit(true).await;
        if batch {
            let twice = vec![(claim(&seen), ()), (claim(&seen), ())];
            let batch = deliver_each(&pool, twice, async |_, _| -> sqlx::Result<()> { Ok(()) }).await.unwrap();
            assert!(batch.outcomes.iter().all(Outcome::is_duplicate));
        } else {
            assert!(deliver(&seen).await.is_duplicate());
        }
        set_flush_at_commit(false).await;
        assert!(deliver(&unseen).await.is_processed());
        server.kill_server().await;
        server.restart().await;
        assert!(deliver(&seen).await.is_duplicate());
        lost_claims += i32::from(deliver(&unseen).await.is_processed());
    }
    // Check that the crashes lost something. A background flush may have saved one of the two unseen claims.
    assert_ne!(lost_claims, 0);
}
