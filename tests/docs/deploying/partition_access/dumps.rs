//! Dumps and restores.

use std::rc::Rc;

use servers::pg_dump;

use super::{OPEN_BY_DEFAULT, Site};
use crate::deploying::partitions::dump_pattern;

/// Returns a dump of the payments and of the tables that match `pattern`, or the errors of `pg_dump`.
fn dump(site: &Site, account: &str, pattern: &str) -> Result<String, String> {
    pg_dump(&site.url(account), &["-t", "payments", "-t", pattern])
}

/// Restores a dump into a new database that has default privileges.
async fn restore(site: &Site, dump: &str) -> Site {
    let copy = Site::without_tables(Rc::clone(&site.server), OPEN_BY_DEFAULT).await;
    copy.run("owner", dump);
    copy
}

#[tokio::test]
async fn a_dump_has_the_claims_only_if_it_matches_the_partitions() {
    let site = Site::new("ALTER DEFAULT PRIVILEGES FOR ROLE owner GRANT SELECT ON TABLES TO backup").await;
    site.partition("owner");

    let copy = restore(&site, &dump(&site, "backup", "processed_messages").unwrap()).await;
    assert_eq!(copy.count("owner", "processed_messages").await, 0);

    let copy = restore(&site, &dump(&site, "backup", &dump_pattern()).unwrap()).await;
    copy.assert_serves("app").await;
}

#[tokio::test]
async fn an_account_with_explicit_grants_needs_select_on_the_partitions() {
    let grant = "GRANT SELECT ON ALL TABLES IN SCHEMA public TO backup";
    let site = Site::new("").await;
    site.run("owner", grant);
    site.partition("owner");
    assert!(dump(&site, "backup", &dump_pattern()).unwrap_err().contains("permission denied"));

    site.run("owner", grant);
    let copy = restore(&site, &dump(&site, "backup", &dump_pattern()).unwrap()).await;
    copy.assert_serves("app").await;
}

#[tokio::test]
async fn a_restore_opens_the_tables_until_the_revoke_is_repeated() {
    for (is_partitioned, tables) in [(false, 2), (true, 18)] {
        let site = Site::new(OPEN_BY_DEFAULT).await;
        if is_partitioned {
            site.partition("owner");
        }
        site.revoke();

        let copy = restore(&site, &dump(&site, "owner", &dump_pattern()).unwrap()).await;
        assert_eq!(copy.tables_open_to("anon").await, tables);
        copy.revoke();
        assert_eq!(copy.tables_open_to("anon").await, 0);
        copy.assert_serves("app").await;
    }
}
