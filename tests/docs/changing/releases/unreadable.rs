//! A release cannot read the records, because its account lacks the right or their table is locked.

use futures_util::future::join_all;

use super::{KEY, Release, Site, doing, events, handler};

async fn servers() -> impl Iterator<Item = Site> {
    Site::all_and_a_tenant().await.into_iter().filter(|site| !site.is_sqlite())
}

fn stated() -> Release {
    Release::new(&[doing("bill", "charge", r#"consumer = "shop.bill""#)])
}

#[tokio::test]
async fn a_missing_right_stops_only_a_program_with_a_default_name() {
    let (deployed, renamed) = (Release::new(&[handler("fulfil", KEY)]), Release::new(&[handler("ship", KEY)]));
    for site in servers().await {
        site.run(&deployed, &events(1)).await;
        // MariaDB would hide a table from an account that has no right on it.
        let account = site.with_account("INSERT", &["processed_messages", "processed_messages_positions"]).await;
        for release in [&deployed, &renamed] {
            let error = account.refusal(release, &events(2)).await;
            assert!(error.contains("cannot read") && error.contains("\"Accounts\""), "{error}");
        }

        let before = site.row_counts().await;
        let log = account.run(&stated(), &[]).await;
        assert!(log.contains("cannot read") && !log.contains("cannot record"), "{log}");
        assert_eq!(site.row_counts().await, before);
    }
}

/// The lock lasts until a program that states its names has given up on the records.
#[tokio::test]
async fn a_program_with_a_default_name_waits_for_a_locked_table_and_is_then_checked() {
    let deployed = Release::new(&[doing("bill", "bill", "")]);
    let (renamed, stated) = (Release::new(&[doing("bill", "charge", "")]), stated());
    let check = async |site: Site| {
        site.run(&deployed, &events(2)).await;
        let events = events(3);
        let lock = site.lock_records().await;
        let unlock = async {
            let log = site.run(&stated, &[]).await;
            assert!(log.contains("cannot read"), "{log}");
            drop(lock);
        };
        let (log, result, ()) = tokio::join!(site.run(&deployed, &events), site.try_run(&renamed, &events), unlock);
        assert!(!log.contains("handlers' names"), "{log}");
        assert!(result.as_ref().is_err_and(|error| error.contains(r#"`consumer = "shop.bill"`"#)), "{result:?}");
        site.assert_effects("bill", &events).await;
    };
    join_all(servers().await.map(check)).await;
}
