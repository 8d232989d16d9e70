//! Several programs share the tables.

use super::{Crate, KEY, LIBRARY, Release, SHOP, Site, doing, events, handler, removed};

fn binary(name: &'static str, functions: &[&str]) -> Release {
    with_functions(Crate { name, ..SHOP }, functions)
}

fn with_functions(origin: Crate, functions: &[&str]) -> Release {
    Release::of(origin, &functions.iter().map(|name| handler(name, KEY)).collect::<Vec<_>>())
}

#[tokio::test]
async fn each_adds_handlers_and_starts_in_either_order() {
    let api = [binary("api", &["pay"]), binary("api", &["pay", "refund"])];
    let worker = [binary("worker", &["ship"]), binary("worker", &["ship", "mail"])];
    let renamed = binary("api", &["pay", "give_back"]);
    let refund = handler("refund", &format!(r#"{KEY}, consumer = "shop.refund""#));
    let moved = Release::of(Crate { name: "worker", ..SHOP }, &[handler("ship", KEY), handler("mail", KEY), refund]);
    for (first, second) in [(&api, &worker), (&worker, &api)] {
        for from_format_4 in [false, true] {
            for site in Site::all().await {
                let start_both = async |version: usize| {
                    site.run(&first[version], &events(1)).await;
                    site.run(&second[version], &events(1)).await;
                };
                start_both(0).await;
                if from_format_4 {
                    site.rewrite_as_format(4).await;
                    start_both(0).await;
                }
                start_both(1).await;

                let error = site.refusal(&renamed, &events(1)).await;
                assert!(error.contains("`shop.refund`") && !error.contains("shop.ship"), "{error}");
                site.run(&moved, &events(1)).await;
                for name in ["pay", "refund", "ship", "mail"] {
                    site.assert_effects(name, &events(1)).await;
                }
            }
        }
    }
}

#[tokio::test]
async fn a_library_adds_a_handler_beside_those_of_a_binary_with_its_name_once_it_states_the_name() {
    let (main, library) = (with_functions(SHOP, &["pay"]), with_functions(LIBRARY, &["ship"]));
    let stated = Release::of(LIBRARY, &[handler("ship", &format!(r#"{KEY}, consumer = "shop.ship""#))]);
    for site in Site::all().await {
        site.run(&main, &events(1)).await;
        let error = site.refusal(&library, &events(1)).await;
        assert!(error.contains(r#"`consumer = "shop.ship"`"#), "{error}");
        for release in [&stated, &main] {
            assert_eq!(site.run(release, &events(2)).await, "");
        }
        site.assert_effects("pay", &events(2)).await;
        site.assert_effects("ship", &events(2)).await;
    }
    // New tables can meet them in the other order.
    for site in Site::all().await {
        for release in [&stated, &main] {
            assert_eq!(site.run(release, &[]).await, "");
        }
    }
}

/// Each has a function `pay`, and the first states the name that the others would have by default.
#[tokio::test]
async fn those_that_state_their_names_start_in_any_order_and_deliver_without_migrate() {
    let stating = |name: &str| doing(name, "pay", &format!(r#"consumer = "shop.{name}""#));
    let main = Release::of(SHOP, &[stating("pay")]);
    let library = Release::of(LIBRARY, &[stating("refund")]);
    let worker = Release::of(Crate { name: "worker", ..SHOP }, &[stating("ship")]);
    let command = Release::starting_with("", SHOP, &[stating("pay")]);
    let (forwards, backwards) = ([&main, &library, &worker], [&worker, &library, &main]);
    for (order, from_format_6) in [(forwards, false), (forwards, true), (backwards, false)] {
        for site in Site::all_and_a_tenant().await {
            for release in order {
                assert_eq!(site.run(release, &events(1)).await, "");
                if from_format_6 {
                    site.rewrite_as_format(6).await;
                }
            }
            assert_eq!(site.run(&command, &events(2)).await, "");
            for (work, count) in [("pay", 2), ("refund", 1), ("ship", 1)] {
                site.assert_effects(work, &events(count)).await;
            }
        }
    }
}

#[tokio::test]
async fn only_the_binary_that_had_a_name_in_format_4_has_to_state_its_removal() {
    let before = binary("api", &["fax"]);
    let after = Release::of(Crate { name: "api", ..SHOP }, &[removed("shop.fax")]);
    let worker = binary("worker", &["ship"]);
    for site in Site::all().await {
        site.run(&before, &[]).await;
        site.rewrite_as_format(4).await;
        // So far, the worker could be the program that had the name.
        site.refusal(&worker, &[]).await;
        site.run(&after, &[]).await;
        site.run(&worker, &[]).await;
    }
}

#[tokio::test]
async fn each_can_use_one_name_with_its_own_templates() {
    let origins = [
        SHOP,
        LIBRARY,
        Crate { name: "worker", ..SHOP },
        Crate { package: "billing", ..SHOP },
        Crate { name: "\u{3b1}", ..SHOP },
        Crate { name: "\u{3b2}", ..SHOP },
    ];
    let build = |(index, origin)| {
        let options = format!(r#"consumer = "shared", key = "v{index}:{{event.id}}""#);
        Release::of(origin, &[handler("pay", &options)])
    };
    let releases: Vec<_> = origins.into_iter().enumerate().map(build).collect();
    for site in Site::all().await {
        for _ in 0..2 {
            for release in &releases {
                assert_eq!(site.run(release, &[]).await, "");
            }
            site.rewrite_as_format(4).await;
        }
    }
}
