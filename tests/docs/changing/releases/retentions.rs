//! A release changes a retention, and then purges before a message is redelivered.

use futures_util::future::join_all;

use super::super::Recipes;
use super::{Handler, KEY, Release, SHOP, Site, events, handler};

pub(super) fn purge() -> Handler {
    Handler { source: String::new(), call: "DB::purge(pool).await?;".to_owned() }
}

/// Returns a release that purges before each delivery.
fn keeping(retention: Option<&str>) -> Release {
    let retention = retention.map_or_default(|retention| format!("retention = {retention:?}"));
    Release::new(&[purge(), handler("fulfil", &format!("{KEY}, {retention}"))])
}

impl Site {
    /// Makes every claim this much older.
    pub(super) async fn let_days_pass(&self, days: u32) {
        let earlier = |column: &str| {
            if self.is_sqlite() {
                format!("{column} = strftime('%Y-%m-%d %H:%M:%f', {column}, '-{days} days')")
            } else {
                format!("{column} = {column} - INTERVAL '{days}' DAY")
            }
        };
        self.execute(&format!("UPDATE processed_messages SET {}, {}", earlier("processed_at"), earlier("expires_at")))
            .await;
    }

    /// Checks that `release` skips the first event for `days` more days, and that it runs it again two days later.
    async fn assert_is_kept_for(&self, release: &Release, days: u32) {
        self.let_days_pass(days).await;
        self.run(release, &events(1)).await;
        self.assert_effects("fulfil", &events(1)).await;
        self.let_days_pass(2).await;
        self.run(release, &events(1)).await;
        self.assert_effects("fulfil", &[events(1), events(1)].concat()).await;
    }
}

#[tokio::test]
async fn a_raised_retention_applies_to_the_stored_claims() {
    let (week, longer) = (keeping(Some("7d")), keeping(Some("45d")));
    for site in Site::all_and_a_tenant().await {
        site.run(&week, &events(1)).await;
        site.assert_is_kept_for(&longer, 44).await;
    }
}

#[tokio::test]
async fn a_removed_retention_keeps_the_stored_claims() {
    let (week, unlimited) = (keeping(Some("7d")), keeping(None));
    for site in Site::all_and_a_tenant().await {
        site.run(&week, &events(1)).await;
        for _ in 0..2 {
            site.let_days_pass(3650).await;
            site.run(&unlimited, &events(1)).await;
            site.assert_effects("fulfil", &events(1)).await;
        }
    }
}

#[tokio::test]
async fn a_lowered_retention_changes_no_stored_claim() {
    let (longer, week) = (keeping(Some("45d")), keeping(Some("7d")));
    for site in Site::all_and_a_tenant().await {
        site.run(&longer, &events(1)).await;
        site.assert_is_kept_for(&week, 44).await;
    }
}

#[tokio::test]
async fn a_raise_that_is_lowered_again_counts_only_up_to_the_current_retention() {
    let (week, unlimited, month) = (keeping(Some("7d")), keeping(None), keeping(Some("30d")));
    for (current, days) in [(&week, 6), (&month, 29)] {
        for site in Site::all_and_a_tenant().await {
            for release in [&week, &unlimited, current] {
                site.run(release, &events(1)).await;
            }
            site.assert_is_kept_for(current, days).await;
        }
    }
}

#[tokio::test]
async fn instances_that_purge_and_deliver_at_once_repeat_no_message() {
    let (week, longer, unlimited) = (keeping(Some("7d")), keeping(Some("45d")), keeping(None));
    for (old, new) in [(&week, &longer), (&week, &unlimited), (&longer, &week)] {
        for site in Site::all_and_a_tenant().await {
            site.run(old, &events(10)).await;
            site.let_days_pass(10).await;
            let events = events(15);
            join_all([new; 3].map(|release| site.run(release, &events))).await;
            site.assert_effects("fulfil", &events).await;
        }
    }
}

#[tokio::test]
async fn an_old_instance_keeps_only_the_claims_that_the_statement_has_extended() {
    let (week, longer) = (keeping(Some("7d")), keeping(Some("30d")));
    let purger = Release::new(&[purge(), handler("fulfil", &format!(r#"{KEY}, retention = "7d""#)).called_by("")]);
    let recipes = Recipes::read();
    for site in Site::all().await {
        site.run(&week, &events(1)).await;
        let extend = if site.is_sqlite() { &recipes.extend_on_sqlite } else { &recipes.extend_on_servers };
        site.execute(&extend.replace("billing.refunds", "shop.fulfil")).await;
        site.run(&week, &events(2)).await;
        site.run(&longer, &[]).await;

        site.let_days_pass(29).await;
        site.run(&purger, &events(1)).await;
        site.run(&longer, &events(2)).await;
        site.assert_effects("fulfil", &[&events(2)[..], &events(2)[1..]].concat()).await;
    }
}

#[tokio::test]
async fn the_documented_rights_suffice_and_without_those_on_the_records_a_purge_warns() {
    const RIGHTS: &str = "SELECT, INSERT, UPDATE, DELETE";
    let week = keeping(Some("7d"));
    let longer = handler("fulfil", &format!(r#"{KEY}, retention = "45d""#)).called_by("");
    // This job never calls `migrate`.
    let job = Release::starting_with("", SHOP, &[purge(), longer]);
    for site in Site::all_and_a_tenant().await.into_iter().filter(|site| !site.is_sqlite()) {
        site.run(&week, &events(1)).await;
        site.let_days_pass(10).await;
        let documented = site.with_account(RIGHTS, &["processed_messages", "processed_messages_positions"]).await;
        assert_eq!(documented.run(&job, &events(1)).await, "");
        assert_eq!(site.count("processed_messages").await, 1);

        site.execute("UPDATE processed_messages SET expires_at = '2001-01-01'").await;
        let log = site.with_account(RIGHTS, &["processed_messages"]).await.run(&job, &events(1)).await;
        assert!(log.contains("cannot read the handlers' retentions"), "{log}");
        assert_eq!(site.count("processed_messages").await, 0);
    }
}
