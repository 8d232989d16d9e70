//! A program that lacks the handler purges, after releases that have changed the handler's retention.

use futures_util::future::join_all;

use super::retentions::purge;
use super::{Crate, KEY, LIBRARY, Release, SHOP, Site, events, handler, removed};
use crate::harness::fixture::recipe;

/// The start of `migrate`'s warning that such a program keeps claims too long.
const WITHDRAWN: &str = "`shop.fulfil` has gone back to a shorter `retention`";

/// Returns a release that never purges.
fn service(retention: Option<&str>, revision: i64) -> Release {
    service_in(SHOP, retention, revision)
}

/// Like [`service`], with the handler in another crate. It states its name, as a renamed binary has to.
fn service_in(origin: Crate, retention: Option<&str>, revision: i64) -> Release {
    let retention = retention.map_or_default(|retention| format!("retention = {retention:?}"));
    let options = format!(r#"{KEY}, consumer = "shop.fulfil", revision = {revision}, {retention}"#);
    Release::of(origin, &[handler("fulfil", &options)])
}

/// Returns a program that has no handler, and does not call `migrate`.
fn job() -> Release {
    Release::starting_with("", Crate { name: "job", ..SHOP }, &[purge()])
}

impl Site {
    /// Lets days pass, purges with `job`, and returns the number of claims that are left.
    async fn claims_after(&self, days: u32, job: &Release) -> i64 {
        self.let_days_pass(days).await;
        assert_eq!(self.run(job, &events(1)).await, "");
        self.count("processed_messages").await
    }

    /// Checks that `job` keeps the only claim for `days` more days, and deletes it two days later.
    async fn assert_job_keeps_it_for(&self, job: &Release, days: u32) {
        assert_eq!([self.claims_after(days, job).await, self.claims_after(2, job).await], [1, 0], "{}", self.url);
    }
}

#[tokio::test]
async fn a_raise_applies_in_a_job_and_in_a_second_service() {
    let (week, job) = (service(Some("7d"), 1), job());
    let billing = Crate { package: "billing", name: "billing", ..SHOP };
    let second_service = Release::of(billing, &[purge(), handler("bill", KEY).called_by("")]);
    for (longer, purger) in [(service(Some("45d"), 1), &job), (service(Some("45d"), 2), &second_service)] {
        for site in Site::all_and_a_tenant().await {
            site.run(&week, &events(1)).await;
            site.run(&longer, &[]).await;
            assert_eq!(site.claims_after(8, purger).await, 1);
            site.run(&longer, &events(1)).await;
            site.assert_effects("fulfil", &events(1)).await;
            site.assert_job_keeps_it_for(purger, 36).await;
        }
    }
}

#[tokio::test]
async fn a_raise_still_applies_after_the_handler_has_moved_to_another_crate() {
    let (week, longer, job) = (service(Some("7d"), 1), service(Some("45d"), 2), job());
    for origin in [LIBRARY, Crate { name: "renamed", ..SHOP }] {
        let moved = service_in(origin, Some("45d"), 2);
        for site in Site::all_and_a_tenant().await {
            site.run(&week, &events(1)).await;
            site.run(&longer, &[]).await;
            assert_eq!(site.run(&moved, &[]).await, "");
            assert_eq!(site.claims_after(8, &job).await, 1);
            site.run(&moved, &events(1)).await;
            site.assert_effects("fulfil", &events(1)).await;
            site.assert_job_keeps_it_for(&job, 36).await;
        }
    }
}

/// The other crate has a higher revision, and is a release that was rolled back.
#[tokio::test]
async fn a_longer_retention_in_another_crate_keeps_claims_too_long_until_the_advised_revision() {
    let (week, confirmed, job) = (service(Some("7d"), 1), service(Some("7d"), 6), job());
    let other = service_in(LIBRARY, Some("45d"), 5);
    for site in Site::all_and_a_tenant().await {
        site.run(&week, &events(1)).await;
        assert_eq!(site.run(&other, &[]).await, "");
        let log = site.run(&week, &[]).await;
        assert!(log.contains(WITHDRAWN) && log.contains("`revision = 6`") && log.lines().count() == 1, "{log}");
        assert_eq!(site.claims_after(8, &job).await, 1);

        assert_eq!(site.run(&confirmed, &events(2)).await, "");
        for release in [&other, &confirmed] {
            assert_eq!(site.run(release, &[]).await, "");
        }
        assert_eq!(site.claims_after(8, &job).await, 1);
        site.assert_job_keeps_it_for(&job, 21).await;
    }
}

#[tokio::test]
async fn a_removed_retention_keeps_the_claims_until_those_of_the_removed_handler_are_deleted() {
    let (week, unlimited, job) = (service(Some("7d"), 1), service(None, 2), job());
    let without_handler = Release::new(&[removed("shop.fulfil")]);
    for site in Site::all_and_a_tenant().await {
        site.run(&week, &events(1)).await;
        site.run(&unlimited, &[]).await;
        for _ in 0..2 {
            assert_eq!(site.claims_after(3650, &job).await, 1);
        }
        site.run(&without_handler, &[]).await;
        assert_eq!(site.claims_after(3650, &job).await, 1);
        site.execute(&recipe("changing", "Remove a handler", 0).replace("billing.send_fax", "shop.fulfil")).await;
        assert_eq!(site.count("processed_messages").await, 0);
    }
}

#[tokio::test]
async fn a_raise_survives_an_upgrade_a_removal_and_the_advice_in_another_program_with_the_name() {
    let (week, advised, job) = (service(Some("7d"), 1), service(Some("45d"), 2), job());
    let (other, without_handler) = (service_in(LIBRARY, Some("45d"), 1), Release::new(&[removed("shop.fulfil")]));
    for (last, warns) in [(&week, true), (&advised, false), (&without_handler, false)] {
        for site in Site::all_and_a_tenant().await {
            site.run(&week, &events(1)).await;
            site.run(&other, &[]).await;
            site.rewrite_as_format(6).await;
            site.run(&other, &[]).await;
            let log = site.run(last, &[]).await;
            assert_eq!(log.contains(WITHDRAWN), warns, "{log}");
            site.assert_job_keeps_it_for(&job, 44).await;
        }
    }
}

#[tokio::test]
async fn a_lowered_or_first_retention_leaves_each_claim_its_expiry() {
    let (unlimited, longer, job) = (service(None, 1), service(Some("45d"), 1), job());
    for week in [service(Some("7d"), 1), service(Some("7d"), 2)] {
        for (before, left) in [(&longer, 0), (&unlimited, 1)] {
            for site in Site::all_and_a_tenant().await {
                site.run(before, &events(1)).await;
                assert_eq!(site.run(&week, &events(2)).await, "");
                // An instance of the old release restarts during the deploy.
                site.run(before, &[]).await;
                for (days, claims) in [(6, 2), (2, 1), (36, 1), (2, left)] {
                    assert_eq!(site.claims_after(days, &job).await, claims, "{}", site.url);
                }
            }
        }
    }
}

#[tokio::test]
async fn a_rolled_back_raise_keeps_claims_too_long_until_the_advised_revision() {
    let (week, confirmed, job) = (service(Some("7d"), 1), service(Some("7d"), 3), job());
    let unlimited = service(None, 2);
    for site in Site::all_and_a_tenant().await {
        site.run(&week, &events(1)).await;
        assert_eq!(site.run(&unlimited, &[]).await, "");
        let log = site.run(&week, &[]).await;
        assert!(log.contains(WITHDRAWN) && log.contains("`revision = 3`") && log.lines().count() == 1, "{log}");
        assert_eq!(site.claims_after(8, &job).await, 1);

        assert_eq!(site.run(&confirmed, &events(2)).await, "");
        assert_eq!(site.claims_after(8, &job).await, 1);
        site.assert_job_keeps_it_for(&job, 21).await;
    }
}

#[tokio::test]
async fn new_tables_that_meet_the_old_release_last_keep_claims_too_long_unless_the_revision_is_higher() {
    let (longer, job) = (service(Some("45d"), 1), job());
    for (week, days) in [(service(Some("7d"), 1), 44), (service(Some("7d"), 2), 6)] {
        for site in Site::all_and_a_tenant().await {
            site.run(&week, &events(1)).await;
            site.run(&longer, &[]).await;
            let log = site.run(&week, &[]).await;
            assert_eq!(log.contains(WITHDRAWN) && log.contains("`revision = 2`"), days == 44, "{log}");
            site.assert_job_keeps_it_for(&job, days).await;
        }
    }
}

#[tokio::test]
async fn a_return_to_a_longer_retention_applies_with_the_advised_revision() {
    let (longer, week, job) = (service(Some("45d"), 1), service(Some("7d"), 1), job());
    let confirmed = service(Some("45d"), 2);
    for site in Site::all_and_a_tenant().await {
        site.run(&longer, &[]).await;
        site.run(&week, &events(1)).await;
        let log = site.run(&longer, &[]).await;
        assert!(log.contains("`revision = 2`"), "{log}");
        site.run(&confirmed, &[]).await;
        site.assert_job_keeps_it_for(&job, 44).await;
    }
}

#[tokio::test]
async fn a_raise_that_is_deployed_again_after_its_rollback_applies_with_the_advised_revision() {
    let (longer, rolled_back, job) = (service(Some("45d"), 2), service(Some("7d"), 3), job());
    let confirmed = service(Some("45d"), 4);
    for site in Site::all_and_a_tenant().await {
        site.run(&longer, &[]).await;
        site.run(&rolled_back, &events(1)).await;
        let log = site.run(&longer, &[]).await;
        assert!(log.contains("`retention`") && log.contains("`revision = 4`") && log.lines().count() == 1, "{log}");
        assert_eq!(site.run(&confirmed, &[]).await, "");
        site.assert_job_keeps_it_for(&job, 44).await;
    }
}

#[tokio::test]
async fn jobs_that_purge_while_instances_deliver_repeat_no_message() {
    let (week, longer, job) = (service(Some("7d"), 1), service(Some("45d"), 2), job());
    for site in Site::all_and_a_tenant().await {
        site.run(&week, &events(10)).await;
        site.run(&longer, &[]).await;
        site.let_days_pass(10).await;
        let events = events(15);
        join_all([&job, &longer, &job, &longer].map(|release| site.run(release, &events))).await;
        site.run(&longer, &events).await;
        site.assert_effects("fulfil", &events).await;
    }
}

#[tokio::test]
async fn a_job_that_may_not_update_fails_and_deletes_nothing() {
    const TABLES: [&str; 2] = ["processed_messages", "processed_messages_positions"];
    let (week, longer, job) = (service(Some("7d"), 1), service(Some("45d"), 2), job());
    for site in Site::all_and_a_tenant().await.into_iter().filter(|site| !site.is_sqlite()) {
        site.run(&week, &events(1)).await;
        site.run(&longer, &[]).await;
        site.let_days_pass(10).await;
        let error = site.with_account("SELECT, DELETE", &TABLES).await.try_run(&job, &events(1)).await.unwrap_err();
        assert!(error.contains("denied"), "{error}");
        site.with_account("SELECT, INSERT, UPDATE, DELETE", &TABLES).await.run(&job, &events(1)).await;
        assert_eq!(site.count("processed_messages WHERE expires_at > CURRENT_TIMESTAMP").await, 1);
    }
}
