//! A handler gets another default name, and its team does what the error says.

use idempotent_runtime::Claim;

use super::release::Build;
use super::{Crate, Handler, LIBRARY, MIGRATE, Release, SHOP, Site, advised, doing, events};
use crate::readme::run;

const OLD_NAME: &str = r#"consumer = "shop.bill""#;

#[tokio::test]
async fn a_service_that_leaves_migrate_to_a_job_delivers_nothing_until_it_calls_it() {
    let job = Release::of(Crate { name: "job", ..SHOP }, &[]);
    let deployed = Release::new(&[doing("bill", "bill", "")]);
    let renamed = [doing("bill", "charge", "")];
    let (unchecked, checked) = (Release::starting_with("", SHOP, &renamed), Release::new(&renamed));
    let ignoring = Release::starting_with("assert!(DB::migrate(pool).await.is_err());", SHOP, &renamed);
    let corrected = Release::new(&[doing("bill", "charge", OLD_NAME)]);
    for site in Site::all_and_a_tenant().await {
        site.run(&deployed, &events(2)).await;
        site.run(&job, &[]).await;
        for release in [&unchecked, &ignoring] {
            let error = site.refusal(release, &events(3)).await;
            assert!(error.contains("`idempotent_runtime::migrate`") && !error.contains("consumer"), "{error}");
        }
        assert_eq!(advised(&site.refusal(&checked, &events(3)).await, "consumer ="), OLD_NAME);
        assert_eq!(site.run(&corrected, &events(3)).await, "");
        site.assert_effects("bill", &events(3)).await;
    }
}

#[tokio::test]
async fn a_rename_with_a_move_from_the_binary_to_the_library_is_refused() {
    let deployed = Release::of(SHOP, &[doing("bill", "bill", "")]);
    let renamed = Release::of(LIBRARY, &[doing("bill", "charge", "")]);
    let mistyped = Release::of(LIBRARY, &[doing("bill", "bill", r#"consumer = "shop.billing""#)]);
    let corrected = Release::of(LIBRARY, &[doing("bill", "charge", OLD_NAME)]);
    for site in Site::all().await {
        site.run(&deployed, &events(2)).await;
        for release in [&renamed, &mistyped] {
            assert_eq!(advised(&site.refusal(release, &events(3)).await, "consumer ="), OLD_NAME);
        }
        site.rewrite_as_format(6).await;
        site.refusal(&renamed, &events(3)).await;
        assert_eq!(site.run(&corrected, &events(3)).await, "");
        site.assert_effects("bill", &events(3)).await;
    }
}

#[tokio::test]
async fn a_copy_in_a_new_package_is_refused_although_it_links_the_original() {
    const BILLING: Crate = Crate { package: "billing", name: "billing", ..SHOP };
    const OWN_NAME: &str = r#"consumer = "billing.bill""#;
    let deployed = Release::of(LIBRARY, &[doing("bill", "bill", "")]);
    let mut library = Build::new("", LIBRARY, &[doing("bill", "bill", "")]);
    run(library.directory.path(), library.rustc.arg("--crate-type=rlib"));
    let linking_the_original = |copy: Handler| {
        let import = Handler { source: "use shop as _;".to_owned(), call: String::new() };
        let mut build = Build::new(MIGRATE, BILLING, &[import, copy]);
        build.rustc.args(["--extern", "shop", "-L"]).arg(library.directory.path());
        build.finish().unwrap()
    };
    let copied = linking_the_original(doing("bill", "bill", ""));
    let taking_its_name = Release::of(BILLING, &[doing("bill", "bill", OLD_NAME)]);
    let with_other_work = linking_the_original(doing("other", "bill", OWN_NAME));
    for (corrected, bills, others) in [(&taking_its_name, 3, 0), (&with_other_work, 2, 3)] {
        for site in Site::all().await {
            site.run(&deployed, &events(2)).await;
            let error = site.refusal(&copied, &events(3)).await;
            // A program cannot state the removal of a handler that it has.
            assert!(error.contains(OLD_NAME) && error.contains(OWN_NAME) && !error.contains("removed!"), "{error}");
            assert_eq!(site.run(corrected, &events(3)).await, "");
            site.assert_effects("bill", &events(bills)).await;
            site.assert_effects("other", &events(others)).await;
        }
    }
}

#[tokio::test]
async fn a_build_without_cargo_compiles_once_it_states_the_name() {
    let build = |options: &str| {
        let mut build = Build::new(MIGRATE, LIBRARY, &[doing("bill", "bill", options)]);
        build.rustc.env_remove("CARGO_PKG_NAME");
        build.finish()
    };
    let error = build("").err().unwrap();
    assert!(error.contains("`CARGO_PKG_NAME`") && error.contains("1 previous error"), "{error}");
    let stated = build(advised(&error, "consumer =")).unwrap();
    for site in Site::all().await {
        site.run(&stated, &[]).await;
        // This is where such a build has stored its claims.
        site.import(Claim::new(".bill", "evt_1").unwrap()).await;
        site.run(&stated, &events(2)).await;
        site.assert_effects("bill", &events(2)[1..]).await;
    }
}
