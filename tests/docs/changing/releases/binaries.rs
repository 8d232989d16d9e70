//! Several programs share the tables.

use super::{Crate, KEY, Release, SHOP, Site, events, handler, removed};

/// A test of the package, or its library in another binary.
const LIBRARY: Crate = Crate { is_binary: false, ..SHOP };

fn binary(name: &'static str, functions: &[&str]) -> Release {
    with_functions(Crate { name, ..SHOP }, functions)
}

fn with_functions(origin: Crate, functions: &[&str]) -> Release {
    Release::of(origin, &functions.iter().map(|name| handler(name, KEY)).collect::<Vec<_>>())
}

/// Leaves the records as 0.2.0 writes them, without a crate or a definition.
async fn rewrite_as_format_4(site: &Site) {
    site.execute("UPDATE processed_messages_positions SET sender = substr(sender, 1, 8), number = 0, token = 0 WHERE consumer = ''")
        .await;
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
                    rewrite_as_format_4(&site).await;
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
async fn a_library_adds_a_handler_beside_those_of_a_binary_with_its_name() {
    let (main, library) = (with_functions(SHOP, &["pay"]), with_functions(LIBRARY, &["ship"]));
    for site in Site::all().await {
        site.run(&main, &[]).await;
        site.run(&library, &[]).await;
    }
}

#[tokio::test]
async fn only_the_binary_that_had_a_name_in_format_4_has_to_state_its_removal() {
    let before = binary("api", &["fax"]);
    let after = Release::of(Crate { name: "api", ..SHOP }, &[removed("shop.fax")]);
    let worker = binary("worker", &["ship"]);
    for site in Site::all().await {
        site.run(&before, &[]).await;
        rewrite_as_format_4(&site).await;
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
            rewrite_as_format_4(&site).await;
        }
    }
}
