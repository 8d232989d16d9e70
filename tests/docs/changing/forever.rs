//! A job whose key names a business fact had `retention = "30d"`, and gets `"forever"`.

use std::time::Duration;

use idempotent_runtime::{Claim, Database, deliver, idempotent, migrate, purge};
use sqlx::{Executor, Pool, Transaction};

use super::{Recipes, execute};

#[idempotent(consumer = "billing.refunds-forever", key = "{period}", retention = "forever")]
async fn post_interest<DB: Database>(_tx: &mut Transaction<'_, DB>, period: &str) -> sqlx::Result<()> {
    Ok(())
}

/// `extend` is the page's statement, for 30 days.
async fn check<DB: Database>(database: servers::Database, extend: &str)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let pool = Pool::<DB>::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    let extend = extend.replace("billing.refunds", "billing.refunds-forever");
    let old_version = async |period: &str| {
        let claim = Claim::new("billing.refunds-forever", period).unwrap().retention(Duration::from_hours(30 * 24));
        deliver(&pool, &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
    };
    let is_posted_again_after_100_days = async |period: &str| {
        execute(&pool, &extend.replace("+ INTERVAL '30'", "- INTERVAL '100'").replace("+30", "-100")).await;
        purge(&pool).await.unwrap();
        Box::pin(post_interest(&pool, period)).await.unwrap().is_processed()
    };

    old_version("edited alone").await;
    assert!(is_posted_again_after_100_days("edited alone").await);

    for period in ["before step 1", "before step 3"] {
        old_version(period).await;
        execute(&pool, &extend.replace("30", "36500")).await;
    }
    for period in ["before step 1", "before step 3", "edited alone"] {
        assert!(!is_posted_again_after_100_days(period).await, "{period}");
    }
}

#[tokio::test]
async fn its_old_claims_are_kept_only_after_the_steps() {
    let Recipes { extend_on_servers, extend_on_sqlite, .. } = Recipes::read();
    check::<sqlx::Postgres>(servers::Database::postgres().await, &extend_on_servers).await;
    check::<sqlx::MySql>(servers::Database::mariadb().await, &extend_on_servers).await;
    check::<sqlx::Sqlite>(servers::Database::sqlite().await, &extend_on_sqlite).await;
}
