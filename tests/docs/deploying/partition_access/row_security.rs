//! Row-level security and policies.

use servers::psql;

use super::{OPEN_BY_DEFAULT, RUNNERS, SUPERUSER, Site};
use crate::deploying::partitions::{PARTITION, texts};

const FORCED: &str = "
    ALTER TABLE processed_messages ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
    CREATE POLICY service ON processed_messages TO app USING (true)";

/// Counts the claims that an account sees in the table, and adds those that it sees in the partitions.
async fn visible_claims(site: &Site, account: &str) -> i64 {
    let partitions: Vec<_> = (0..16).map(|part| format!("UNION ALL TABLE processed_messages_{part}")).collect();
    site.count(account, &format!("(TABLE processed_messages {}) AS claims", partitions.join(" "))).await
}

#[tokio::test]
async fn without_a_policy_only_the_owner_sees_the_claims() {
    for runner in RUNNERS {
        let site = Site::new(OPEN_BY_DEFAULT).await;
        site.run("owner", "ALTER TABLE processed_messages ENABLE ROW LEVEL SECURITY");
        site.partition(runner);

        assert_eq!(visible_claims(&site, "anon").await, 0, "{runner}");
        assert_eq!(visible_claims(&site, "owner").await, 400, "{runner}");
        site.assert_serves("owner").await;
    }
}

#[tokio::test]
async fn claims_that_force_hides_from_the_owner_are_kept_and_stay_hidden() {
    for runner in RUNNERS {
        let site = Site::new("").await;
        site.run("owner", FORCED);
        site.partition(runner);

        site.assert_serves("app").await;
        assert_eq!(visible_claims(&site, "owner").await, 0, "{runner}");
    }
}

#[tokio::test]
async fn every_table_gets_each_policy_as_it_was() {
    const POLICIES: &str =
        "SELECT DISTINCT (policyname, permissive, roles, cmd, qual, with_check)::text FROM pg_policies ORDER BY 1";
    let policies = r#"
        CREATE ROLE "Night shift";
        CREATE POLICY "it's 100%" ON processed_messages FOR SELECT TO anon, "Night shift" USING (key LIKE '19%');
        CREATE POLICY short ON processed_messages AS RESTRICTIVE TO anon USING (length(key) = 2) WITH CHECK (false);
        CREATE POLICY known ON processed_messages FOR INSERT WITH CHECK (sender IN (SELECT rolname FROM pg_roles))"#;
    let site = Site::new(OPEN_BY_DEFAULT).await;
    site.run("owner", FORCED);
    site.run(SUPERUSER, policies);
    let before = texts(&site.pool("owner"), POLICIES).await;
    site.partition("owner");

    assert_eq!(texts(&site.pool("owner"), POLICIES).await, before);
    assert_eq!(site.count("owner", "pg_policies").await, 17 * 4);
    assert_eq!(visible_claims(&site, "anon").await, 2);
    site.assert_serves("app").await;
}

#[tokio::test]
async fn a_policy_that_cannot_be_copied_stops_the_script_and_nothing_changes() {
    for condition in [
        "EXISTS (SELECT FROM pg_roles WHERE rolname = sender)",
        "to_jsonb(processed_messages) ? 'key'",
        "key IN (SELECT other.key FROM processed_messages AS other)",
    ] {
        let site = Site::new("").await;
        site.run("owner", FORCED);
        site.run("owner", &format!("CREATE POLICY obstacle ON processed_messages TO anon USING ({condition})"));

        let errors = psql(&site.url("owner"), PARTITION);
        assert!(errors.contains("policy obstacle"), "{condition}: {errors}");
        assert_eq!(site.tables_where("relispartition").await, 0);
        assert_eq!(site.tables_where("relrowsecurity AND relforcerowsecurity").await, 1);
        assert_eq!(site.count("owner", "pg_policies").await, 2);
        site.assert_serves("app").await;
    }
}
