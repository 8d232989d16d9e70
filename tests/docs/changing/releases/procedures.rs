//! Each procedure's release starts without a refusal, and loses and repeats no message.

use idempotent_runtime::Claim;

use super::super::{Recipes, days_ago};
use super::retentions::purge;
use super::service::Event;
use super::{Crate, KEY, OCCURRED_AT, Release, SEQUENCE, SHOP, Site, events, handler, handler_with_body, removed};
use crate::harness::fixture::recipe;

const BY_TENANT: &str = r#"sender = "{event.tenant}""#;

fn fulfil(options: &str) -> Release {
    Release::new(&[handler("fulfil", options)])
}

/// Returns the same events from a second tenant.
fn of_globex(events: Vec<Event>) -> Vec<Event> {
    events.into_iter().map(|event| Event { tenant: "globex".to_owned(), ..event }).collect()
}

/// Builds `fulfil`, which calls the `join` handler `invoice` after its own effect.
fn fulfil_and_invoice(options: &str) -> Release {
    let body = r#"DB::record(tx, "fulfil", event).await?; invoice(tx, event).await.map(drop)"#;
    let invoice = handler("invoice", &format!("{options}, join")).called_by("");
    Release::new(&[handler_with_body("fulfil", options, body), invoice])
}

#[tokio::test]
async fn correct_a_wrong_key() {
    let wrong = fulfil_and_invoice(KEY);
    let corrected = fulfil_and_invoice(&format!("{KEY}, {BY_TENANT}, revision = 2"));
    let all = [events(2), of_globex(events(2))].concat();
    for site in Site::all().await {
        site.run(&wrong, &all).await;
        for consumer in ["shop.fulfil", "shop.invoice"] {
            site.execute(&Recipes::read().delete_claims.replace("shop.fulfil", consumer)).await;
            for event in events(2) {
                site.import(Claim::new(consumer, event.id).unwrap().sender(event.tenant)).await;
            }
        }
        site.run(&corrected, &all).await;
        site.assert_effects("fulfil", &all).await;
        site.assert_effects("invoice", &all).await;
    }
}

#[tokio::test]
async fn add_a_second_tenant() {
    let single = fulfil_and_invoice(&format!("{KEY}, {SEQUENCE}"));
    let shared = fulfil_and_invoice(&format!("{KEY}, {SEQUENCE}, {BY_TENANT}, revision = 2"));
    let all = [events(3), of_globex(events(2))].concat();
    for site in Site::all().await {
        site.run(&single, &events(2)).await;
        for consumer in ["shop.fulfil", "shop.invoice"] {
            site.execute(&Recipes::read().replace_sender.replace("shop.fulfil", consumer)).await;
        }
        site.run(&shared, &all).await;
        site.assert_effects("fulfil", &all).await;
        site.assert_effects("invoice", &all).await;
    }
}

/// This is the one procedure here that needs no `revision`.
#[tokio::test]
async fn claim_both_keys() {
    const V2: &str = r#"consumer = "shop.fulfil-v2", key = "{event.tenant}:{event.id}""#;
    let old = fulfil(KEY);
    let both = Release::new(&[
        handler_with_body("fulfil_by_new_key", V2, "fulfil(tx, event).await.map(drop)"),
        handler("fulfil", &format!(r#"consumer = "shop.fulfil", {KEY}, join"#)).called_by(""),
    ]);
    let new = Release::new(&[handler("fulfil", V2), removed("shop.fulfil")]);
    for site in Site::all().await {
        site.run(&old, &events(2)).await;
        site.run(&both, &events(3)).await;
        site.run(&old, &events(4)).await;
        site.run(&both, &events(4)).await;
        site.run(&new, &events(5)).await;
        site.assert_effects("fulfil", &events(5)).await;
    }
}

#[tokio::test]
async fn change_a_key_beside_a_sequence() {
    let old = fulfil(&format!("{KEY}, {SEQUENCE}"));
    let new = fulfil(&format!(r#"key = "{{event.tenant}}:{{event.id}}", {SEQUENCE}, revision = 2"#));
    for site in Site::all().await {
        site.run(&old, &events(2)).await;
        site.execute(&Recipes::read().delete_claims).await;
        for event in events(2) {
            site.import(Claim::new("shop.fulfil", (event.tenant, event.id)).unwrap()).await;
        }
        site.run(&new, &events(3)).await;
        site.assert_effects("fulfil", &events(3)).await;
        assert_eq!(site.count("processed_messages").await, 3);
    }
}

#[tokio::test]
async fn replace_a_key_with_a_sequence_and_add_it_again() {
    let keyed = fulfil(KEY);
    let later = [
        fulfil(&format!("{KEY}, {SEQUENCE}, revision = 2")),
        fulfil(&format!("{SEQUENCE}, revision = 3")),
        fulfil(&format!("{KEY}, {SEQUENCE}, revision = 4")),
    ];
    for site in Site::all().await {
        site.run(&keyed, &events(2)).await;
        site.import(Claim::in_sequence("shop.fulfil", 7, 2).unwrap()).await;
        for (release, count) in later.iter().zip(3..) {
            site.run(release, &events(count)).await;
            site.assert_effects("fulfil", &events(count)).await;
        }
    }
}

#[tokio::test]
async fn let_ties_run() {
    let skipping = fulfil(SEQUENCE);
    let running = fulfil(&format!("{KEY}, {}, revision = 2", SEQUENCE.replace("skip", "run")));
    let mut all = events(3);
    all[2].version = 2;
    for site in Site::all().await {
        site.run(&skipping, &events(2)).await;
        site.import(Claim::new("shop.fulfil", "evt_2").unwrap()).await;
        site.run(&running, &all).await;
        site.assert_effects("fulfil", &all).await;
    }
}

#[tokio::test]
async fn change_an_entity() {
    let old = fulfil(SEQUENCE);
    let new = fulfil(&format!("{}, revision = 2", SEQUENCE.replace("\"{", "\"order:{")));
    for site in Site::all().await {
        site.run(&old, &events(2)).await;
        site.execute(&Recipes::read().convert_entities.replace("shop.orders", "shop.fulfil")).await;
        site.run(&new, &events(3)).await;
        site.assert_effects("fulfil", &events(3)).await;
    }
}

async fn extend_claims(site: &Site) {
    let recipes = Recipes::read();
    let extend = if site.is_sqlite() { recipes.extend_on_sqlite } else { recipes.extend_on_servers };
    site.execute(&extend.replace("billing.refunds", "shop.fulfil")).await;
}

#[tokio::test]
async fn raise_the_retention_with_occurred_at() {
    let short = fulfil(&format!(r#"{KEY}, {OCCURRED_AT}, retention = "7d""#));
    let body = format!(
        r#"if event.created < {} {{ return Err(dead_letter("purged")); }} DB::record(tx, "fulfil", event).await"#,
        days_ago(7).0
    );
    let options = format!(r#"{KEY}, {OCCURRED_AT}, retention = "30d", revision = 2"#);
    let long = Release::new(&[handler_with_body("fulfil", &options, &body)]);
    let purged = Event { id: "purged".to_owned(), created: days_ago(10).0, ..events(1).remove(0) };
    for site in Site::all().await {
        site.run(&short, &events(1)).await;
        extend_claims(&site).await;
        site.run(&long, &[vec![purged.clone()], events(2)].concat()).await;
        // An old instance restarts during the deploy.
        site.run(&short, &events(3)).await;
        extend_claims(&site).await;
        assert_eq!(site.run(&long, &events(4)).await, "");
        site.assert_effects("fulfil", &events(4)).await;
    }
}

#[tokio::test]
async fn raise_the_retention_without_occurred_at() {
    let short = fulfil(&format!(r#"{KEY}, retention = "7d""#));
    let long = fulfil(&format!(r#"{KEY}, retention = "30d""#));
    let confirmed = fulfil(&format!(r#"{KEY}, retention = "30d", revision = 2"#));
    for site in Site::all().await {
        site.run(&short, &events(1)).await;
        extend_claims(&site).await;
        for _ in 0..2 {
            let warning = site.run(&long, &events(2)).await;
            assert!(["WARN", "`shop.fulfil`", "`revision = 2`"].iter().all(|part| warning.contains(part)), "{warning}");
        }
        // An old instance restarts, which looks like a rollback.
        let warning = site.run(&short, &events(3)).await;
        assert!(warning.contains("gone back to a shorter `retention`") && warning.lines().count() == 1, "{warning}");
        extend_claims(&site).await;
        assert_eq!(site.run(&confirmed, &events(4)).await, "");
        site.assert_effects("fulfil", &events(4)).await;
    }
}

#[tokio::test]
async fn rebuild_a_projection() {
    let with = |options: &str| fulfil(&format!("{KEY}, {OCCURRED_AT}, {options}"));
    let usual = with(r#"retention = "7d""#);
    let rebuilding = with(r#"retention = "forever", revision = 2"#);
    let rebuilt = with(r#"retention = "7d", revision = 2"#);
    let mut stream = events(3);
    stream[0].created = days_ago(100).0;
    let reset = recipe("runbook", "Rebuild a projection", 0)
        .replace("accounts", "effects")
        .replace("reports.balances", "shop.fulfil");
    for site in Site::all().await {
        site.run(&usual, &stream[1..2]).await;
        for delete in reset.lines().filter(|line| line.contains("DELETE")) {
            site.execute(delete).await;
        }
        site.run(&rebuilding, &stream[..2]).await;
        assert_eq!(site.run(&rebuilt, &stream).await, "");
        site.assert_effects("fulfil", &stream).await;
    }
}

#[tokio::test]
async fn raise_a_retention_for_a_tenant_only_if_every_start_calls_migrate_in() {
    let keeping = |retention: &str| {
        [handler("fulfil", &format!(r#"{KEY}, consumer = "shop.fulfil", retention = {retention:?}"#))]
    };
    let week = Release::new(&keeping("7d"));
    let job = Release::starting_with("", Crate { name: "job", ..SHOP }, &[purge()]);
    let migrating = Release::new(&keeping("45d"));
    let not_migrating = Release::starting_with("", SHOP, &keeping("45d"));
    for (longer, effects) in [(migrating, 1), (not_migrating, 2)] {
        let [site] = Site::tenants(["tenant_a"]).await;
        site.run(&week, &events(1)).await;
        site.run(&longer, &[]).await;
        site.let_days_pass(8).await;
        site.run(&job, &events(1)).await;
        site.run(&longer, &events(1)).await;
        assert_eq!(site.count("effects").await, effects);
    }
}
