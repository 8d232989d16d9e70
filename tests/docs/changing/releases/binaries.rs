//! Two binaries of one package share the tables.

use super::{KEY, Release, Site, events, handler};

fn binary(crate_name: &str, functions: &[&str]) -> Release {
    Release::of_binary(crate_name, &functions.iter().map(|name| handler(name, KEY)).collect::<Vec<_>>())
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
    let moved = binary("worker", &["ship", "mail", "refund"]);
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
async fn each_can_use_one_name_with_its_own_templates() {
    let api = binary("api", &["pay"]);
    let worker = Release::of_binary("worker", &[handler("pay", r#"key = "job-{event.id}", sender = "worker""#)]);
    for site in Site::all().await {
        for _ in 0..2 {
            assert_eq!(site.run(&api, &[]).await, "");
            assert_eq!(site.run(&worker, &[]).await, "");
            rewrite_as_format_4(&site).await;
        }
    }
}
