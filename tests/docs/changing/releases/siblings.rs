//! Two binaries of one package have a handler with the same default name, and their team does what `migrate` says.

use futures_util::future::join_all;
use idempotent_runtime::Claim;

use super::super::Recipes;
use super::{Crate, KEY, Release, SHOP, Site, events, handler, handler_with_body, has_warning_of_the_library, removed};

const NAME: &str = "shop.handle";
const STATED: &str = r#"consumer = "shop.handle""#;

/// Returns a binary with a function `handle`, whose effects are stored under the name `work`.
fn binary(name: &'static str, work: &str, options: &str) -> Release {
    Release::of(Crate { name, ..SHOP }, &[handle(work, options)])
}

fn handle(work: &str, options: &str) -> super::Handler {
    handler_with_body("handle", &format!("{KEY}, {options}"), &format!("DB::record(tx, {work:?}, event).await"))
}

/// Checks that `release` is refused because of the binary `other`.
async fn assert_is_refused(site: &Site, release: &Release, other: &str) {
    let error = site.refusal(release, &events(3)).await.replace('\\', "");
    let has_parts =
        [&format!("`{NAME}`"), &format!("binary `{other}`"), STATED].iter().all(|part| error.contains(part));
    assert!(has_parts, "{error}");
}

#[track_caller]
fn assert_warns(log: &str, other: &str) {
    let parts = ["WARN", &format!("`{NAME}`"), &format!("binary `{other}`"), STATED];
    assert!(parts.iter().all(|part| log.contains(part)) && log.lines().count() == 1, "{log}");
}

#[tokio::test]
async fn a_new_binary_with_other_work_is_refused_until_it_has_its_own_name() {
    let (a, stated_a) = (binary("a", "bill", ""), binary("a", "bill", STATED));
    let (b, named_b) = (binary("b", "ship", ""), binary("b", "ship", r#"consumer = "shop.ship""#));
    for site in Site::all_and_a_tenant().await {
        site.run(&a, &events(2)).await;
        assert_is_refused(&site, &b, "a").await;
        // The refusal has recorded nothing, so it stands, and the deployed binary notices nothing.
        assert_is_refused(&site, &b, "a").await;
        for release in [&a, &named_b, &stated_a] {
            assert_eq!(site.run(release, &events(3)).await, "");
        }
        site.assert_effects("bill", &events(3)).await;
        site.assert_effects("ship", &events(3)).await;
    }
}

/// The first start of `b` reaches a new tenant before that of `a`, which has had messages elsewhere.
#[tokio::test]
async fn a_new_binary_that_starts_first_gives_the_name_back() {
    let (a, stated_a, b) = (binary("a", "bill", ""), binary("a", "bill", STATED), binary("b", "ship", ""));
    let named_b = binary("b", "ship", r#"consumer = "shop.ship""#);
    let renamed_b =
        Release::of(Crate { name: "b", ..SHOP }, &[handler("ship", &format!(r#"{KEY}, consumer = "shop.ship""#))]);
    let [new, old] = Site::tenants(["tenant_a", "tenant_b"]).await;
    old.run(&a, &events(2)).await;
    new.run(&b, &[]).await;
    assert_is_refused(&new, &a, "b").await;

    let error = new.refusal(&named_b, &events(3)).await;
    assert!(error.contains("rename its function"), "{error}");
    for site in [new, old] {
        for release in [&stated_a, &renamed_b] {
            assert_eq!(site.run(release, &events(3)).await, "");
        }
        site.assert_effects("bill", &events(3)).await;
        site.assert_effects("ship", &events(3)).await;
    }
}

#[tokio::test]
async fn a_deployed_collision_starts_with_a_warning_and_can_be_corrected() {
    let (a, b) = (binary("a", "bill", ""), binary("b", "ship", ""));
    // This leaves the record of a release that did not refuse it.
    let first_b = binary("b", "ship", STATED);
    let corrected = [("a", "bill"), ("b", "ship")].map(|(name, work)| {
        let options = format!(r#"consumer = "shop.{work}", revision = 2"#);
        Release::of(Crate { name, ..SHOP }, &[handle(work, &options), removed(NAME)])
    });
    for site in Site::all_and_a_tenant().await {
        site.run(&a, &events(1)).await;
        site.run(&first_b, &events(2)).await;
        assert_warns(&site.run(&a, &events(2)).await, "b");
        assert_warns(&site.run(&b, &events(2)).await, "a");
        site.assert_effects("bill", &events(1)).await;
        site.assert_effects("ship", &events(2)[1..]).await;

        // "Correct a wrong key": each handler's claims are rebuilt from its effects, and the skipped messages are delivered.
        site.execute(&Recipes::read().delete_claims.replace("shop.fulfil", NAME)).await;
        for (consumer, id) in [("shop.bill", "evt_1"), ("shop.ship", "evt_2")] {
            site.import(Claim::new(consumer, id).unwrap()).await;
        }
        for release in &corrected {
            assert_eq!(site.run(release, &events(3)).await, "");
        }
        site.assert_effects("bill", &events(3)).await;
        site.assert_effects("ship", &events(3)).await;
    }
}

#[tokio::test]
async fn a_renamed_binary_and_a_moved_handler_start_once_they_state_the_name() {
    let (a, b, stated_b) = (binary("a", "bill", ""), binary("b", "bill", ""), binary("b", "bill", STATED));
    let a_without_it = Release::of(Crate { name: "a", ..SHOP }, &[removed(NAME)]);
    for has_moved in [false, true] {
        for site in Site::all_and_a_tenant().await {
            site.run(&a, &events(2)).await;
            if has_moved {
                site.run(&a_without_it, &[]).await;
            }
            assert_is_refused(&site, &b, "a").await;
            assert_eq!(site.run(&stated_b, &events(3)).await, "");
            // A rollback starts where it has started before.
            assert_warns(&site.run(&a, &events(3)).await, "b");
            site.assert_effects("bill", &events(3)).await;
        }
    }
}

#[tokio::test]
async fn a_module_that_two_binaries_include_is_refused_at_a_new_tenant_until_it_states_the_name() {
    let [a, b] = ["a", "b"].map(|name| binary(name, "bill", ""));
    let stated = ["a", "b"].map(|name| binary(name, "bill", STATED));
    let [new, old] = Site::tenants(["tenant_a", "tenant_b"]).await;
    for release in &stated {
        old.run(release, &events(1)).await;
    }
    assert_warns(&old.run(&a, &events(2)).await, "b");
    assert_warns(&old.run(&b, &events(2)).await, "a");

    new.run(&a, &events(2)).await;
    assert_is_refused(&new, &b, "a").await;
    assert!(new.refusal(&b, &[]).await.contains(r#"schema "tenant_a""#));
    for site in [&[new, old][..], &Site::all().await].concat() {
        for release in &stated {
            assert_eq!(site.run(release, &events(3)).await, "");
        }
        site.assert_effects("bill", &events(3)).await;
    }
}

#[tokio::test]
async fn a_handler_moves_between_a_binary_and_the_library() {
    let main = binary("shop", "bill", "");
    let library = Release::of(Crate { is_binary: false, ..SHOP }, &[handle("bill", "")]);
    for (before, after) in [(&main, &library), (&library, &main)] {
        for site in Site::all().await {
            for (release, count) in [(before, 1), (after, 2), (before, 3)] {
                assert_eq!(site.run(release, &events(count)).await, "");
            }
            site.assert_effects("bill", &events(3)).await;
        }
    }
}

#[tokio::test]
async fn of_two_binaries_that_start_together_exactly_one_runs() {
    let binaries = [binary("a", "bill", ""), binary("b", "ship", "")];
    let creates_the_tables = Release::new(&[]);
    let mut sites = Site::all_and_a_tenant().await;
    let (_bouncer, pooled) = Site::behind_pgbouncer().await;
    sites.push(pooled);
    for site in sites {
        site.run(&creates_the_tables, &[]).await;
        for round in 0..15 {
            site.execute("DELETE FROM processed_messages_positions").await;
            if round % 5 == 0 {
                site.execute("DROP TABLE processed_messages; DROP TABLE processed_messages_positions").await;
            }
            let start = || join_all(binaries.iter().map(|release| site.try_run(release, &[])));
            let results = start().await;
            let ([Ok(log), Err(error)] | [Err(error), Ok(log)]) = &results[..] else {
                panic!("{}: {results:?}", site.url)
            };
            assert!(!has_warning_of_the_library(log) && error.contains("started in the binary"), "{results:?}");
            let restarts = start().await;
            assert!(restarts.iter().map(Result::is_ok).eq(results.iter().map(Result::is_ok)), "{restarts:?}");
            assert_eq!(site.count("processed_messages_positions").await, 1);
        }
    }
}
