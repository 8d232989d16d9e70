//! The page on testing, whose code blocks are tests themselves.

use idempotent_runtime::Outcome;

include_page!("testing");

#[idempotent(sequence(entity = "{order}", number = "version"))]
async fn revise(_tx: &mut SqliteTransaction<'_>, order: &str, version: i64) -> sqlx::Result<()> {
    Ok(())
}

#[sqlx::test]
async fn an_order_is_not_shipped_again_after_a_purge(pool: SqlitePool) -> sqlx::Result<()> {
    create_tables(&pool).await?;
    ship(&pool, "order-1").await?;
    sqlx::query("UPDATE processed_messages SET expires_at = datetime(expires_at, '-10 days')").execute(&pool).await?;
    idempotent_runtime::purge(&pool).await?;
    assert_eq!(ship(&pool, "order-1").await?, Outcome::Duplicate);
    Ok(())
}

#[sqlx::test]
async fn tests_that_share_a_database_must_empty_the_librarys_tables_too(pool: SqlitePool) -> sqlx::Result<()> {
    const RAN: Outcome<()> = Outcome::Processed(());
    create_tables(&pool).await?;
    for (cleanup, expected) in [
        ("DELETE FROM parcels", [RAN, RAN]),
        ("DELETE FROM parcels", [Outcome::Duplicate, Outcome::Stale]),
        ("DELETE FROM processed_messages", [RAN, Outcome::Stale]),
        ("DELETE FROM processed_messages; DELETE FROM processed_messages_positions", [RAN, RAN]),
    ] {
        sqlx::raw_sql(cleanup).execute(&pool).await?;
        assert_eq!([ship(&pool, "order-1").await?, revise(&pool, "order-1", 1).await?], expected, "{cleanup}");
    }
    Ok(())
}

#[tokio::test]
async fn a_mocked_handler_needs_no_database() -> sqlx::Result<()> {
    trait Shipping {
        async fn ship(&self, pool: &SqlitePool, order: &str) -> sqlx::Result<Outcome<()>>;
    }

    struct AlreadyShipped;

    impl Shipping for AlreadyShipped {
        async fn ship(&self, _: &SqlitePool, _: &str) -> sqlx::Result<Outcome<()>> {
            Ok(Outcome::Duplicate)
        }
    }

    let folder = tempfile::tempdir()?;
    let pool = SqlitePool::connect_lazy(&format!("sqlite://{}/missing.db", folder.path().display()))?;
    assert_eq!(AlreadyShipped.ship(&pool, "order-1").await?, Outcome::Duplicate);
    assert!(ship(&pool, "order-1").await.is_err(), "the real handler finds no database");
    Ok(())
}
