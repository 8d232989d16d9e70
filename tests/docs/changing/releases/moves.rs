//! A handler moves to another module or crate, and keeps its function's name.

use super::drafts::forget_in_tenant_a;
use super::{Crate, KEY, LIBRARY, Release, SHOP, Site, advised, doing, events, handler, removed};

const STATED: &str = r#"consumer = "shop.bill""#;

fn bill(origin: Crate, module: &str, options: &str) -> Release {
    Release::of(origin, &[doing("bill", "bill", options).in_module(module)])
}

#[tokio::test]
async fn a_default_name_is_refused_after_a_move_until_it_is_stated() {
    let deployed = bill(SHOP, "orders", "");
    let without_it = Release::new(&[removed("shop.bill")]);
    let targets = [
        (SHOP, "billing", "another module"),
        (LIBRARY, "orders", "`src/main.rs`"),
        (Crate { name: "worker", ..SHOP }, "orders", "library `shop`"),
    ];
    for (origin, module, place) in targets {
        let (moved, stated) = (bill(origin, module, ""), bill(origin, module, STATED));
        for site in Site::all_and_a_tenant().await {
            site.run(&deployed, &events(2)).await;
            let error = site.refusal(&moved, &events(3)).await;
            assert_eq!(advised(&error, "consumer ="), STATED);
            assert!(error.contains(place), "{error}");
            // This is the check before a deploy.
            assert_eq!(site.read_only().await.refusal(&moved, &[]).await, error);
            site.run(&without_it, &[]).await;
            site.refusal(&moved, &events(3)).await;

            assert_eq!(site.run(&stated, &events(3)).await, "");
            // A rollback starts where it has started before.
            let log = site.run(&deployed, &events(4)).await;
            assert!(log.contains("WARN") && log.contains(STATED) && log.lines().count() == 1, "{log}");
            site.assert_effects("bill", &events(4)).await;
        }
    }
}

#[tokio::test]
async fn a_new_tenant_refuses_the_rollback_of_a_move_only_if_that_deploy_also_stated_the_name() {
    let (default, stated) = (bill(SHOP, "orders", ""), bill(SHOP, "orders", STATED));
    let moved = bill(LIBRARY, "billing", STATED);
    let [in_one_deploy, before_the_move, after_the_move] = Site::tenants(["tenant_a", "tenant_b", "tenant_c"]).await;
    for (site, first, rollback) in [(&before_the_move, &stated, &default), (&after_the_move, &moved, &stated)] {
        site.run(first, &events(1)).await;
        assert_eq!(site.run(rollback, &events(2)).await, "");
        site.assert_effects("bill", &events(2)).await;
    }

    in_one_deploy.run(&moved, &events(2)).await;
    let error = in_one_deploy.refusal(&default, &events(3)).await;
    assert!(error.contains(r#"schema "tenant_a""#) && error.contains("Rename a handler"), "{error}");
    in_one_deploy.execute(&forget_in_tenant_a("shop.bill")).await;
    assert_eq!(in_one_deploy.run(&default, &events(3)).await, "");
    assert_eq!(in_one_deploy.run(&moved, &events(4)).await, "");
    in_one_deploy.assert_effects("bill", &events(4)).await;
}

#[tokio::test]
async fn a_program_with_default_names_is_upgraded_and_gains_handlers_without_a_warning() {
    let handlers = [
        handler("pay", KEY),
        handler("bill", KEY).in_module("billing"),
        // Its name ends in that of the next function.
        doing("dispatch", "dispatch", r#"consumer = "orders.ship""#),
        handler("ship", KEY).in_module("shipping"),
    ];
    let (deployed, grown) = (Release::new(&handlers[..3]), Release::new(&handlers));
    for format in [4, 6] {
        for site in Site::all_and_a_tenant().await {
            site.run(&deployed, &events(1)).await;
            site.rewrite_as_format(format).await;
            for release in [&deployed, &grown, &deployed, &grown] {
                assert_eq!(site.run(release, &events(2)).await, "");
            }
            for name in ["pay", "bill", "dispatch", "ship"] {
                site.assert_effects(name, &events(2)).await;
            }
        }
    }
}
