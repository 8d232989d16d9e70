//! Two modules have a handler with the same default name, and their team does what `migrate` says.

use futures_util::future::join_all;
use idempotent_runtime::Claim;

use super::super::Recipes;
use super::{
    Crate, Handler, LIBRARY, Release, SHOP, Site, advised, doing, events, has_warning_of_the_library, removed,
};

const NAME: &str = "shop.handle";
const STATED: &str = r#"consumer = "shop.handle""#;

/// Returns a binary with a function `handle`, whose effects are stored under the name `work`.
fn binary(name: &'static str, work: &str, options: &str) -> Release {
    Release::of(Crate { name, ..SHOP }, &[doing(work, "handle", options)])
}

/// Checks that `release` is refused because its name has started in `place`. Returns the error.
async fn assert_is_refused(site: &Site, release: &Release, place: &str) -> String {
    let error = site.refusal(release, &events(3)).await;
    assert!([&format!("`{NAME}`"), place, STATED].iter().all(|part| error.contains(part)), "{error}");
    error
}

/// Returns the items that a refusal's answer for other work makes of a function `handle`, whose work is `ship`.
fn as_advised(error: &str) -> [Handler; 2] {
    let answer = error.lines().find(|line| line.contains("other work")).expect(error);
    let removal = Handler { source: advised(answer, "idempotent_runtime::").to_owned(), call: String::new() };
    [doing("ship", "handle", advised(answer, "consumer =")), removal]
}

#[track_caller]
fn assert_warns(log: &str, other: &str) {
    let parts = ["WARN", &format!("`{NAME}`"), &format!("library `{other}`"), STATED];
    assert!(parts.iter().all(|part| log.contains(part)) && log.lines().count() == 1, "{log}");
}

/// The deployed handler is in the library. The other work is in a second binary, or in a module that a feature chooses instead.
#[tokio::test]
async fn other_work_is_refused_until_it_has_its_own_name() {
    let [deployed, stated] = ["", STATED].map(|options| Release::of(LIBRARY, &[doing("bill", "handle", options)]));
    for (origin, place) in [(Crate { name: "worker", ..SHOP }, "library `shop`"), (LIBRARY, "another module")] {
        let other = Release::of(origin, &[doing("ship", "handle", "").in_module("shipping")]);
        for site in Site::all_and_a_tenant().await {
            site.run(&deployed, &events(2)).await;
            // The refusal records nothing, so it stands, and the deployed program notices nothing.
            assert_is_refused(&site, &other, place).await;
            let items = as_advised(&assert_is_refused(&site, &other, place).await);
            let named = Release::of(origin, &[items[0].clone().in_module("shipping"), items[1].clone()]);
            for release in [&deployed, &named, &stated] {
                assert_eq!(site.run(release, &events(3)).await, "");
            }
            site.assert_effects("bill", &events(3)).await;
            site.assert_effects("ship", &events(3)).await;
        }
    }
}

/// The first start of `b` reaches a new tenant before that of `a`, which has had messages elsewhere.
#[tokio::test]
async fn a_new_binary_that_starts_first_gives_the_name_back() {
    let (a, stated_a, b) = (binary("a", "bill", ""), binary("a", "bill", STATED), binary("b", "ship", ""));
    let [new, old] = Site::tenants(["tenant_a", "tenant_b"]).await;
    old.run(&a, &events(2)).await;
    new.run(&b, &[]).await;
    assert_is_refused(&new, &a, "library `b`").await;

    let error = assert_is_refused(&old, &b, "library `a`").await;
    let named_b = Release::of(Crate { name: "b", ..SHOP }, &as_advised(&error));
    for site in [new, old] {
        for release in [&named_b, &stated_a] {
            assert_eq!(site.run(release, &events(3)).await, "");
        }
        site.assert_effects("bill", &events(3)).await;
        site.assert_effects("ship", &events(3)).await;
    }
}

/// Runs two releases that skip each other's messages, and leaves the records of format 6, which allowed that.
async fn deploy_collision(site: &Site, bill: &Release, stated_ship: &Release) {
    site.run(bill, &events(1)).await;
    site.run(stated_ship, &events(2)).await;
    site.rewrite_as_format(6).await;
}

/// Follows "Correct a wrong key": each handler's claims are rebuilt from its effects, and the skipped messages are delivered.
async fn correct_collision(site: &Site, corrected: &[Release; 2]) {
    site.assert_effects("bill", &events(1)).await;
    site.assert_effects("ship", &events(2)[1..]).await;
    site.execute(&Recipes::read().delete_claims.replace("shop.fulfil", NAME)).await;
    for (consumer, id) in [("shop.bill", "evt_1"), ("shop.ship", "evt_2")] {
        site.import(Claim::new(consumer, id).unwrap()).await;
    }
    for release in corrected {
        assert_eq!(site.run(release, &events(3)).await, "");
    }
    site.assert_effects("bill", &events(3)).await;
    site.assert_effects("ship", &events(3)).await;
}

fn corrected(origin: Crate, work: &str) -> Release {
    let options = format!(r#"consumer = "shop.{work}", revision = 2"#);
    Release::of(origin, &[doing(work, "handle", &options).in_module(work), removed(NAME)])
}

#[tokio::test]
async fn two_crates_that_were_both_deployed_start_with_a_warning_and_can_be_corrected() {
    let (a, b, stated_b) = (binary("a", "bill", ""), binary("b", "ship", ""), binary("b", "ship", STATED));
    let corrected = [("a", "bill"), ("b", "ship")].map(|(name, work)| corrected(Crate { name, ..SHOP }, work));
    for site in Site::all_and_a_tenant().await {
        deploy_collision(&site, &a, &stated_b).await;
        assert_warns(&site.run(&a, &events(2)).await, "b");
        assert_warns(&site.run(&b, &events(2)).await, "a");
        correct_collision(&site, &corrected).await;
    }
}

#[tokio::test]
async fn of_two_modules_of_one_crate_that_were_both_deployed_the_second_is_refused_and_can_be_corrected() {
    let module = |work, options| Release::new(&[doing(work, "handle", options).in_module(work)]);
    let (bill, ship, stated_ship) = (module("bill", ""), module("ship", ""), module("ship", STATED));
    let corrected = ["bill", "ship"].map(|work| corrected(SHOP, work));
    for (first, second) in [(&bill, &ship), (&ship, &bill)] {
        for site in Site::all_and_a_tenant().await {
            deploy_collision(&site, &bill, &stated_ship).await;
            assert_eq!(site.run(first, &events(2)).await, "");
            assert_is_refused(&site, second, "another module").await;
            correct_collision(&site, &corrected).await;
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
    old.rewrite_as_format(6).await;
    assert_warns(&old.run(&a, &events(2)).await, "b");
    assert_warns(&old.run(&b, &events(2)).await, "a");

    new.run(&a, &events(2)).await;
    assert_is_refused(&new, &b, "library `a`").await;
    assert!(new.refusal(&b, &[]).await.contains(r#"schema "tenant_a""#));
    for site in [&[new, old][..], &Site::all().await].concat() {
        for release in &stated {
            assert_eq!(site.run(release, &events(3)).await, "");
        }
        site.assert_effects("bill", &events(3)).await;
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
