//! A program lacks a default name that it has had, gains a new name, and its team does what the error says.

use super::{Crate, Handler, KEY, Release, Site, advised, doing, events, handler, removed};
use crate::harness::fixture::code_spans;

const OLD_NAME: &str = r#"consumer = "shop.bill""#;
const OWN_NAME: &str = r#"consumer = "shop.ship""#;

/// Returns the names that a refusal has a line of `removed!` for.
fn advised_removals(error: &str) -> Vec<&str> {
    code_spans(error)
        .filter_map(|code| code.strip_prefix("idempotent_runtime::removed!(\"")?.strip_suffix("\");"))
        .collect()
}

#[tokio::test]
async fn a_rename_with_a_first_consumer_is_refused() {
    let deployed = Release::new(&[doing("bill", "bill", "")]);
    let renamed = Release::new(&[doing("bill", "charge", r#"consumer = "shop.charge""#)]);
    let corrected = Release::new(&[doing("bill", "charge", OLD_NAME)]);
    for site in Site::all_and_a_tenant().await {
        site.run(&deployed, &events(2)).await;
        let error = site.refusal(&renamed, &events(3)).await;
        assert_eq!(advised(&error, "consumer ="), OLD_NAME);
        assert_eq!(site.read_only().await.refusal(&renamed, &[]).await, error);
        for release in [&corrected, &deployed] {
            assert_eq!(site.run(release, &events(3)).await, "");
        }
        site.assert_effects("bill", &events(3)).await;
    }
}

#[tokio::test]
async fn a_handler_that_replaces_two_starts_once_both_are_stated_as_removed() {
    let deployed = Release::new(&[handler("pay", KEY), handler("bill", KEY)]);
    let removing = |names: &[&str]| {
        let mut items = vec![doing("ship", "ship", OWN_NAME)];
        items.extend(names.iter().copied().map(removed));
        Release::new(&items)
    };
    for site in Site::all().await {
        site.run(&deployed, &events(2)).await;
        let error = site.refusal(&removing(&[]), &events(2)).await;
        let names = advised_removals(&error);
        assert_eq!(names, ["shop.bill", "shop.pay"]);
        assert_eq!(advised_removals(&site.refusal(&removing(&names[..1]), &events(2)).await), names[1..]);
        for release in [&removing(&names), &deployed] {
            assert_eq!(site.run(release, &events(3)).await, "");
        }
        for work in ["pay", "bill", "ship"] {
            site.assert_effects(work, &events(3)).await;
        }
    }
}

#[tokio::test]
async fn a_hotfix_after_a_rollback_states_the_removal_until_the_merge() {
    let bill = || doing("bill", "bill", "");
    let ship = || doing("ship", "ship", OWN_NAME);
    let rolled_back = Release::new(&[handler("pay", KEY), handler("bill", KEY)]);
    let hotfix = Release::new(&[bill(), ship(), removed("shop.pay")]);
    let merged = Release::new(&[bill(), ship(), handler("pay", KEY)]);
    for site in Site::all().await {
        site.run(&rolled_back, &events(1)).await;
        assert_eq!(site.run(&Release::new(&[bill()]), &events(2)).await, "");
        assert_eq!(advised_removals(&site.refusal(&Release::new(&[bill(), ship()]), &events(2)).await), ["shop.pay"]);
        for release in [&hotfix, &merged, &hotfix] {
            assert_eq!(site.run(release, &events(3)).await, "");
        }
        for work in ["pay", "bill", "ship"] {
            site.assert_effects(work, &events(3)).await;
        }
    }
}

/// Features choose between two functions of one module, which may have the same name.
#[tokio::test]
async fn another_build_of_the_module_starts_once_the_first_has_stated_its_name() {
    let [first, stated] = ["", OLD_NAME].map(|options| Release::new(&[doing("bill", "bill", options)]));
    let second = Release::new(&[doing("ship", "ship", OWN_NAME)]);
    for (refused, step) in [(doing("ship", "ship", ""), OWN_NAME), (doing("ship", "bill", OWN_NAME), "rename the")] {
        let refused = Release::new(&[refused]);
        for site in Site::all().await {
            site.run(&first, &events(2)).await;
            let error = site.refusal(&refused, &events(2)).await;
            assert!(error.lines().any(|line| line.contains("another build") && line.contains(step)), "{error}");
            site.refusal(&second, &events(2)).await;
            for release in [&stated, &second, &first] {
                assert_eq!(site.run(release, &events(3)).await, "");
            }
            site.assert_effects("bill", &events(3)).await;
            site.assert_effects("ship", &events(3)).await;
        }
    }
}

/// Returns a release of the package `billing`, which has taken over `shop.bill`.
fn billing(others: &[Handler]) -> Release {
    const BILLING: Crate = Crate { package: "billing", name: "billing", is_binary: true };
    Release::of(BILLING, &[&[doing("bill", "bill", OLD_NAME)], others].concat())
}

#[tokio::test]
async fn a_rename_among_handlers_that_move_to_another_package_is_refused() {
    let deployed = Release::new(&[handler("pay", KEY), handler("bill", KEY)]);
    let renamed = billing(&[doing("pay", "charge", "")]);
    for site in Site::all_and_a_tenant().await {
        site.run(&deployed, &events(2)).await;
        let error = site.refusal(&renamed, &events(3)).await;
        let corrected = billing(&[doing("pay", "charge", advised(&error, "consumer ="))]);
        assert_eq!(site.run(&corrected, &events(3)).await, "");
        site.run(&deployed, &events(4)).await;
        site.assert_effects("pay", &events(4)).await;
        site.assert_effects("bill", &events(4)).await;
    }
}

/// `shop` keeps `pay`, and `charge` does other work.
#[tokio::test]
async fn a_package_that_takes_over_a_handler_adds_a_stated_name_at_once_and_a_default_one_later() {
    const STATED: &str = r#"consumer = "billing.charge""#;
    let deployed = Release::new(&[handler("pay", KEY), handler("bill", KEY)]);
    let [default, stated] = ["", STATED].map(|options| billing(&[doing("charge", "charge", options)]));
    for first in [&stated, &billing(&[])] {
        for site in Site::all().await {
            site.run(&deployed, &events(1)).await;
            let error = site.refusal(&default, &events(2)).await;
            assert!(error.lines().any(|line| line.contains("other work") && line.contains(STATED)), "{error}");
            for release in [first, &default] {
                assert_eq!(site.run(release, &events(2)).await, "");
            }
            site.assert_effects("bill", &events(2)).await;
            site.assert_effects("charge", &events(2)).await;
        }
    }
}
