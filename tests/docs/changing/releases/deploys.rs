//! A refusal leaves the previous release able to start, and can be known before the deploy.

use super::{Handler, KEY, Release, SHOP, Site, events, handler};
use crate::harness::fixture::page;
use crate::harness::markdown::code_blocks;

const NEW_KEY: &str = r#"key = "v2:{event.id}""#;

/// Returns a release that calls `migrate` and sqlx's migrator in the order of the tutorial's last listing.
fn with_migrations(count: i64, handlers: &[Handler]) -> Release {
    let tutorial = page("tutorial");
    let main = code_blocks(&tutorial, "rust").into_iter().rfind(|block| block.contains("sqlx::migrate!")).unwrap();
    let start: String = main.lines().filter(|line| line.contains("migrate")).collect();
    let start = start.replace("sqlx::migrate!().run(&pool)", &format!("DB::run_own_migrations(pool, {count})"));
    Release::starting_with(&start, SHOP, handlers)
}

#[tokio::test]
async fn the_previous_release_starts_after_a_refused_one_that_has_a_new_migration() {
    let previous = with_migrations(1, &[handler("fulfil", KEY)]);
    let refused = with_migrations(2, &[handler("fulfil", NEW_KEY)]);
    let accepted = with_migrations(2, &[handler("fulfil", KEY)]);
    for site in Site::all().await {
        site.run(&previous, &events(1)).await;
        site.refusal(&refused, &events(2)).await;
        site.run(&previous, &events(2)).await;
        site.run(&accepted, &events(3)).await;
        assert_eq!(site.count("_sqlx_migrations").await, 2);
        site.assert_effects("fulfil", &events(3)).await;
    }
}

#[tokio::test]
async fn an_account_that_can_only_read_gets_the_same_answer_and_records_nothing() {
    let deployed = Release::new(&[handler("fulfil", KEY)]);
    let refused = [Release::new(&[handler("fulfil", NEW_KEY)]), Release::new(&[handler("ship", KEY)])];
    let confirmed = Release::new(&[handler("fulfil", &format!("{NEW_KEY}, revision = 2"))]);
    for site in Site::all_and_a_tenant().await {
        site.run(&deployed, &events(1)).await;
        let reader = site.read_only().await;
        let before = site.row_counts().await;

        assert_eq!(reader.run(&deployed, &[]).await, "");
        for release in &refused {
            assert_eq!(reader.refusal(release, &[]).await, site.refusal(release, &[]).await);
        }
        let log = reader.run(&confirmed, &[]).await;
        assert!(log.lines().count() == 1 && log.contains("cannot record"), "{log}");
        assert_eq!(site.row_counts().await, before);
    }
}
