//! Starts that involve no new edit are not refused, and do not make the records grow.

use futures_util::future::join_all;

use super::{KEY, LIBRARY, OCCURRED_AT, Release, SHOP, Site, events, handler, has_warning_of_the_library, removed};

const RECORDS: &str = "processed_messages_positions WHERE consumer = ''";

/// Both senders have the same stored text, so either release finds the claims of the other.
fn release(sender: &str, revision: i64) -> Release {
    let options = format!("{KEY}, sender = {sender:?}, revision = {revision}");
    Release::new(&[handler("fulfil", &options), handler("bill", KEY), removed("shop.fax")])
}

/// Checks that the log has only the warning that `fulfil` has gone back behind this revision.
#[track_caller]
fn assert_warns_of_rollback(log: &str, revision: i64) {
    let (highest, next) = (format!("revision {revision}"), format!("`revision = {}`", revision + 1));
    let has_parts = ["WARN", "`shop.fulfil`", "`sender`", &highest, &next].iter().all(|part| log.contains(part));
    assert!(has_parts && log.lines().count() == 1, "{log}");
}

#[tokio::test]
async fn restarts_concurrent_starts_and_rollbacks_succeed() {
    let (old, new) = (release("acme", 1), release("{event.tenant}", 2));
    let events = events(3);
    // Either release may create the tables, or both at once.
    for first in [vec![&old], vec![&new], vec![]] {
        for site in Site::all().await {
            for release in &first {
                site.run(release, &events[..1]).await;
            }
            join_all([&old, &new, &old, &new].map(|release| site.run(release, &events[..2]))).await;
            let records = site.count(RECORDS).await;
            assert!(records <= 4 * 3, "{records}");
            assert_eq!(site.run(&new, &events).await, "");
            assert_warns_of_rollback(&site.run(&old, &events).await, 2);
            assert_eq!(site.run(&new, &events).await, "");
            assert_eq!(site.count(RECORDS).await, records);
            site.assert_effects("fulfil", &events).await;
        }
    }
}

#[tokio::test]
async fn forty_replicas_start_together_without_a_warning() {
    let (release, creates_the_tables) = (release("acme", 1), Release::new(&[]));
    let mut sites = Site::all_and_a_tenant().await;
    let (_bouncer, pooled) = Site::behind_pgbouncer().await;
    sites.push(pooled);
    for site in sites {
        site.run(&creates_the_tables, &[]).await;
        let log = join_all((0..40).map(|_| site.run(&release, &[]))).await.concat();
        assert!(!has_warning_of_the_library(&log), "{}: {log}", site.url);
        assert_eq!(site.count(RECORDS).await, 3, "{}", site.url);
    }
}

#[tokio::test]
async fn of_two_releases_that_start_together_with_an_unconfirmed_edit_exactly_one_runs() {
    let releases = [release("acme", 1), release("{event.tenant}", 1)];
    for site in Site::all().await {
        site.run(&releases[0], &[]).await;
        for _ in 0..10 {
            site.execute("DELETE FROM processed_messages_positions").await;
            let results = join_all(releases.iter().map(|release| site.try_run(release, &[]))).await;
            let ([Ok(_), Err(error)] | [Err(error), Ok(_)]) = &results[..] else { panic!("{}: {results:?}", site.url) };
            assert!(error.contains("`revision = 2`"), "{error}");
        }
    }
}

#[tokio::test]
async fn a_rollback_is_compared_with_the_highest_revision_of_its_crate() {
    let stating = |origin, sender: &str, revision: i64| {
        let options = format!(r#"consumer = "shop.fulfil", {KEY}, sender = {sender:?}, revision = {revision}"#);
        Release::of(origin, &[handler("fulfil", &options)])
    };
    let [first, same_shape, edited, reverted] = [("acme", 1), ("acme", 2), ("{event.tenant}", 3), ("acme", 4)]
        .map(|(sender, revision)| stating(SHOP, sender, revision));
    let other_crate = stating(LIBRARY, "worker", 9);
    for site in Site::all_and_a_tenant().await {
        for release in [&other_crate, &first, &same_shape, &first, &edited] {
            assert_eq!(site.run(release, &[]).await, "");
        }
        for release in [&first, &same_shape] {
            assert_warns_of_rollback(&site.run(release, &[]).await, 3);
        }
        // The advised revision starts, and ends the warning for its own templates.
        for release in [&reverted, &first] {
            assert_eq!(site.run(release, &[]).await, "");
        }
        assert_warns_of_rollback(&site.run(&edited, &[]).await, 4);
    }
}

#[tokio::test]
async fn a_revision_confirms_one_edit_and_the_error_names_an_unused_one() {
    let (first, second) = (release("acme", 1), release("{event.tenant}", 2));
    let (edited_again, lowered) = (release("shop", 2), release("{event.tenant}", 1));
    for site in Site::all().await {
        site.run(&first, &events(1)).await;
        site.run(&second, &events(1)).await;
        for release in [&edited_again, &lowered] {
            let error = site.refusal(release, &events(1)).await;
            assert!(error.contains("`revision = 3`") && !error.contains("shop.bill"), "{error}");
        }
    }
}

#[tokio::test]
async fn a_retention_is_compared_with_the_shortest_that_has_run() {
    let with = |retention: &str| {
        Release::new(&[handler("fulfil", &format!("{KEY}, {OCCURRED_AT}, retention = {retention:?}"))])
    };
    let (month, week, fortnight) = (with("30d"), with("7d"), with("14d"));
    for site in Site::all().await {
        site.run(&month, &[]).await;
        site.run(&week, &[]).await;
        site.refusal(&fortnight, &[]).await;
    }
}

/// Their deliveries fail until one gets a name of its own, so either may keep the shared one.
#[tokio::test]
async fn handlers_that_collided_can_be_corrected() {
    let by_order = r#"consumer = "shop.pay", key = "order-{event.id}""#;
    let collided = Release::new(&[handler("pay", KEY).called_by(""), handler("refund", by_order).called_by("")]);
    let corrected = Release::new(&[handler("pay", r#"key = "pay-{event.id}""#)]);
    for site in Site::all().await {
        site.run(&collided, &[]).await;
        site.run(&corrected, &events(1)).await;
        site.assert_effects("pay", &events(1)).await;
    }
}

#[tokio::test]
async fn a_new_handler_that_collides_with_a_deployed_one_lets_the_others_run() {
    let deployed = Release::new(&[handler("pay", KEY), handler("bill", KEY)]);
    let second = handler("pay", KEY).in_module("refunds").called_by("");
    let collided = Release::new(&[handler("pay", KEY).called_by(""), second, handler("bill", KEY)]);
    for site in Site::all().await {
        site.run(&deployed, &events(1)).await;
        let log = site.run(&collided, &events(2)).await;
        assert!(log.contains("ERROR") && log.contains("refunds::pay") && log.lines().count() == 1, "{log}");
        site.assert_effects("bill", &events(2)).await;
    }
}
