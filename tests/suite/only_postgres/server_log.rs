//! Duplicates cause no server errors and no table bloat.

use idempotent_runtime::{Outcome, migrate};
use servers::Server;
use sqlx::PgPool;

use crate::suite::harness::{claim, claim_in, deliver_to};

#[tokio::test]
async fn duplicate_leaves_no_log_entry_or_dead_row() {
    let server = Server::own_postgres().await;
    let pool = PgPool::connect(server.database().await.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    let before = server.log().len();
    let deliver = async |key| deliver_to(&pool, key, async |_| Ok(())).await.unwrap();
    assert!(deliver("m").await.is_processed());
    for _ in 0..10 {
        assert_eq!(deliver("m").await, Outcome::Duplicate);
        let mut transaction = pool.begin().await.unwrap();
        assert!(!claim_in(&mut transaction, &claim("m")).await.unwrap());
    }
    assert!(deliver("next").await.is_processed());
    // Dead rows would occupy the slots between the two live rows.
    let slots = sqlx::query_scalar::<_, String>("SELECT ctid::text FROM processed_messages ORDER BY ctid");
    assert_eq!(slots.fetch_all(&pool).await.unwrap(), ["(0,1)", "(0,2)"]);
    let log = &server.log()[before..];
    assert!(!["ERROR", "WARNING"].iter().any(|level| log.contains(level)), "{log}");
}
