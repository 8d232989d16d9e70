//! Forgetting a draft lets the right version start, and changes nothing else.

use super::{KEY, Release, Site, events, handler, removed};
use crate::harness::fixture::{code_spans, page, recipe, section};

fn forget(name: &str) -> String {
    recipe("changing", "Forget a draft", 0).replace("shop.fulfil", name)
}

/// Returns the statement with the table's name as the page writes it for the schema `tenant_a`.
pub(super) fn forget_in_tenant_a(name: &str) -> String {
    let page = page("changing");
    let table = code_spans(section(&page, "Forget a draft")).find(|code| code.starts_with(r#""tenant_a"."#)).unwrap();
    forget(name).replace("processed_messages_positions", table)
}

fn keyed(name: &str, prefix: &str) -> Release {
    Release::new(&[handler(name, &format!(r#"key = "{prefix}{{event.id}}""#)), handler("bill", KEY)])
}

#[tokio::test]
async fn the_right_version_starts_after_a_draft_of_its_key_or_name() {
    let right = keyed("fulfil", "");
    let edited_bill = Release::new(&[handler("fulfil", KEY), handler("bill", r#"key = "v2:{event.id}""#)]);
    let drafts = [
        (keyed("fulfil", "try-"), "shop.fulfil", "Forget a draft"),
        (keyed("ship", ""), "shop.ship", "Rename a handler"),
    ];
    for (draft, name, page) in drafts {
        for site in Site::all().await {
            site.run(&draft, &events(1)).await;
            let error = site.refusal(&right, &events(1)).await;
            assert!(error.contains(page) && error.contains(name) && !error.contains("schema"), "{error}");

            site.execute(&forget(name)).await;
            assert_eq!(site.run(&right, &events(2)).await, "");
            // The other handler has kept its claims and its records, and the right version is guarded in its turn.
            site.assert_effects("bill", &events(2)).await;
            site.refusal(&edited_bill, &[]).await;
            if name == "shop.fulfil" {
                site.refusal(&draft, &[]).await;
            }
        }
    }
}

#[tokio::test]
async fn two_branches_that_each_add_a_handler_take_turns_once_they_state_its_name() {
    let branch = |name: &str, options: &str| Release::new(&[handler("bill", KEY), handler(name, options)]);
    let stated = ["mail", "ship"].map(|name| branch(name, &format!(r#"{KEY}, consumer = "shop.{name}""#)));
    let (mail, ship) = (branch("mail", KEY), branch("ship", KEY));
    for site in Site::all().await {
        site.run(&mail, &events(1)).await;
        let error = site.refusal(&ship, &events(1)).await.replace('\\', "");
        assert!(error.contains(r#"`consumer = "shop.ship"`"#), "{error}");
        site.refusal(&stated[1], &events(1)).await;
        for release in [&stated[0], &stated[1], &mail, &stated[1], &stated[0]] {
            assert_eq!(site.run(release, &events(2)).await, "");
        }
        for name in ["bill", "mail", "ship"] {
            site.assert_effects(name, &events(2)).await;
        }
    }
}

#[tokio::test]
async fn a_forgotten_name_is_new_so_a_handler_that_is_gone_has_to_be_stated_as_removed() {
    let draft = Release::new(&[handler("fulfil", r#"key = "try-{event.id}""#), handler("fax", KEY)]);
    let right = Release::new(&[handler("fulfil", KEY)]);
    let stated = Release::new(&[handler("fulfil", KEY), removed("shop.fax")]);
    for site in Site::all().await {
        site.run(&draft, &[]).await;
        site.execute(&forget("shop.fulfil")).await;
        let error = site.refusal(&right, &[]).await;
        assert!(error.contains(r#"removed!("shop.fax")"#), "{error}");
        assert_eq!(site.run(&stated, &[]).await, "");
    }
}

/// The refused release has reached the tables of a new tenant, where it then blocks the rollback.
#[tokio::test]
async fn only_the_schema_that_the_error_names_forgets() {
    let deployed = keyed("fulfil", "");
    for (refused, name) in [(keyed("fulfil", "v2:"), "shop.fulfil"), (keyed("ship", ""), "shop.ship")] {
        let [new, old] = Site::tenants(["tenant_a", "tenant_b"]).await;
        old.run(&deployed, &events(2)).await;
        new.run(&refused, &[]).await;
        let error = old.refusal(&refused, &events(2)).await;
        assert!(error.contains(r#"schema "tenant_b""#), "{error}");
        let error = new.refusal(&deployed, &[]).await;
        assert!(error.contains(r#"schema "tenant_a""#), "{error}");

        // This session's path leads to the other tenant's tables.
        old.execute(&forget_in_tenant_a(name)).await;
        old.refusal(&refused, &events(2)).await;
        for site in [&new, &old] {
            site.run(&deployed, &events(3)).await;
            site.assert_effects("fulfil", &events(3)).await;
        }
    }
}
