//! The size of a group on SQLite, where delivering a full one would take seconds.

use sqlx::SqlitePool;

use super::{Claim, Progress};

#[tokio::test]
async fn a_group_on_sqlite_has_at_most_a_hundred_thousand_messages() {
    let pool = SqlitePool::connect_lazy("sqlite::memory:").unwrap();
    let claims = vec![Claim::new("tests", "m").unwrap(); 100_001];
    let mut progress = Progress::<_, (), sqlx::Error>::new(&pool, claims.into_iter().map(Ok).collect());
    let (group, _) = progress.next_group().unwrap();
    assert_eq!(group.claims.len(), 100_000);
}
