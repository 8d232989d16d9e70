//! Owners, grants and default privileges.

use idempotent_runtime::testing;
use servers::psql;

use super::{OPEN_BY_DEFAULT, RUNNERS, SUPERUSER, Site, pay};

#[tokio::test]
async fn a_revoke_before_partitioning_lasts() {
    for runner in RUNNERS {
        let site = Site::new(OPEN_BY_DEFAULT).await;
        assert_eq!(site.tables_open_to("anon").await, 2);
        site.revoke();
        site.partition(runner);

        for role in ["anon", "authenticated"] {
            assert_eq!(site.tables_open_to(role).await, 0, "{runner}: {role}");
        }
        site.assert_serves("app").await;
    }
}

#[tokio::test]
async fn a_revoke_after_partitioning_closes_every_partition() {
    let site = Site::new(OPEN_BY_DEFAULT).await;
    site.partition("owner");
    assert_eq!(site.tables_open_to("anon").await, 18);
    site.revoke();

    for role in ["anon", "authenticated"] {
        assert_eq!(site.tables_open_to(role).await, 0, "{role}");
        assert!(psql(&site.url(role), "DELETE FROM processed_messages_3").contains("permission denied"));
    }
    site.assert_serves("app").await;
}

#[tokio::test]
async fn the_owner_and_its_rights_stay_whoever_runs_the_script() {
    for runner in RUNNERS {
        let site = Site::new("").await;
        site.run("owner", "REVOKE TRUNCATE ON processed_messages, processed_messages_positions FROM owner");
        site.partition(runner);

        assert_eq!(site.tables_where("relowner = 'owner'::regrole").await, 18, "{runner}");
        assert_eq!(site.tables_with("owner", "SELECT").await, 18, "{runner}");
        assert_eq!(site.tables_with("owner", "TRUNCATE").await, 0, "{runner}");
        site.assert_serves("owner").await;
    }
}

#[tokio::test]
async fn an_account_that_borrows_the_owners_role_for_the_script_keeps_its_own_grants() {
    let site = Site::new("GRANT owner TO app").await;
    site.partition("app");
    site.run(SUPERUSER, "REVOKE owner FROM app");

    site.assert_serves("app").await;
    assert_eq!(site.tables_open_to("app").await, 2);
}

#[tokio::test]
async fn a_default_privilege_stays_only_as_far_as_its_role_had_the_right() {
    let setup = r#"
        CREATE ROLE "All ""readers""" ROLE backup;
        GRANT SELECT ON processed_messages TO "All ""readers""";
        ALTER DEFAULT PRIVILEGES FOR ROLE owner GRANT ALL ON TABLES TO backup, "All ""readers""" WITH GRANT OPTION;
        ALTER DEFAULT PRIVILEGES FOR ROLE owner IN SCHEMA public GRANT ALL ON TABLES TO PUBLIC"#;
    let site = Site::new("").await;
    site.run(SUPERUSER, setup);
    site.partition("owner");

    assert_eq!(site.tables_where("relacl @> 'backup=r/owner'::aclitem").await, 17);
    assert_eq!(site.tables_with("backup", "SELECT WITH GRANT OPTION, INSERT, UPDATE, DELETE, TRUNCATE").await, 0);
    assert_eq!(site.tables_open_to("anon").await, 0);
    site.assert_serves("app").await;
}

#[tokio::test]
async fn a_grant_on_columns_stays_one() {
    let site = Site::new(OPEN_BY_DEFAULT).await;
    site.revoke();
    site.run("owner", "GRANT SELECT (key) ON processed_messages TO anon");
    site.partition("owner");

    assert_eq!(site.count("anon", "processed_messages WHERE key <> ''").await, 200);
    assert!(psql(&site.url("anon"), "SELECT value FROM processed_messages").contains("permission denied"));
    assert_eq!(site.tables_where("has_any_column_privilege('anon', oid, 'SELECT')").await, 1);
}

#[tokio::test]
async fn the_owners_later_revoke_on_the_table_ends_an_explicit_grant() {
    for runner in RUNNERS {
        let site = Site::new("").await;
        // With its own grant option, `dba` could become the grantor, whose grants the owner cannot revoke.
        site.run("owner", "GRANT ALL ON processed_messages TO dba, backup WITH GRANT OPTION");
        site.partition(runner);
        assert_eq!(site.count("backup", "processed_messages").await, 200);

        site.run("owner", "REVOKE ALL ON processed_messages FROM backup");
        assert_eq!(site.tables_open_to("backup").await, 0, "{runner}");
    }
}

#[tokio::test]
async fn an_account_that_relies_on_default_privileges_can_still_run_the_check() {
    let site = Site::new("ALTER DEFAULT PRIVILEGES FOR ROLE owner GRANT SELECT ON TABLES TO app").await;
    site.partition("owner");

    let pool = site.pool("app");
    testing::check(&pool, async |id| pay(&pool, id).await).await.unwrap();
}
