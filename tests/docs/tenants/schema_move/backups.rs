//! Dumps and restores after a move.

use idempotent_runtime::Outcome;
use servers::{Server, log, pg_dump, psql};

use super::{NEW_PATH, Service, send, server_with_accounts};
use crate::deploying::partitions::dump_pattern;
use crate::harness::fixture::{copy_to_billing, recipe, url_as};

const GRANT_TO_BACKUP: &str =
    "GRANT USAGE ON SCHEMA billing TO backup; GRANT SELECT ON ALL TABLES IN SCHEMA billing TO backup";

/// Returns a service that has processed `old`, and whose claims have then been copied to `billing`.
async fn moved(server: &Server) -> Service {
    let service = Service::new(server).await;
    service.run("postgres", &GRANT_TO_BACKUP.replace("billing", "public"));
    send(&service.pool("app", "public"), "old").await;
    service.create_tables().await;
    service.publish_partition_and_revoke();
    service.copy_claims();
    service
}

/// Restores a dump into a new database that has default privileges. It has both schemas too, because `-t` dumps none.
async fn restore(server: &Server, dump: &str) -> Service {
    let copy = Service { database: server.database().await };
    copy.run("postgres", "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon, authenticated");
    copy.run("postgres", "CREATE SCHEMA billing; GRANT USAGE ON SCHEMA billing TO app");
    copy.run("postgres", &dump.replace("CREATE SCHEMA", "-- CREATE SCHEMA"));
    copy
}

#[tokio::test]
async fn a_tenants_messages_repeat_after_a_restore_unless_the_dump_has_the_new_schema() {
    let server = server_with_accounts().await;
    let service = moved(&server).await;
    assert_eq!(send(&service.start("public").await.unwrap(), "new").await, [Outcome::Processed(10)]);

    let url = url_as("backup", service.database.url());
    let old_tables = dump_pattern();
    let new_tables = old_tables.replace("public", "billing");
    let by_table = vec!["-t", "wallets", "-t", &old_tables];
    let dumps = [(by_table, ["-t", &new_tables]), (vec!["-n", "public"], ["-n", "billing"])];

    for (existing, added) in &dumps {
        let copy = restore(&server, &pg_dump(&url, existing).unwrap()).await;
        assert_eq!(send(&copy.pool("app", NEW_PATH), "new").await, [Outcome::Processed(15)], "{existing:?}");

        let error = pg_dump(&url, &[&existing[..], added].concat()).unwrap_err();
        assert!(error.contains("permission denied"), "{error}");
    }

    service.run("dba", GRANT_TO_BACKUP);
    for (existing, added) in &dumps {
        let copy = restore(&server, &pg_dump(&url, &[&existing[..], added].concat()).unwrap()).await;
        let pool = copy.pool("app", NEW_PATH);
        for message in ["old", "new"] {
            assert_eq!(send(&pool, message).await, [], "{added:?}: {message}");
        }
        assert_eq!(send(&pool, "after the restore").await, [Outcome::Processed(15)], "{added:?}");
    }
}

#[tokio::test]
async fn a_dump_of_tables_ignores_schemas_and_their_grants() {
    let server = server_with_accounts().await;
    let service = moved(&server).await;
    service.run("dba", GRANT_TO_BACKUP);
    send(&service.start("public").await.unwrap(), "new").await;

    let url = url_as("backup", service.database.url());
    assert!(!pg_dump(&url, &["-t", "public.*", "-n", "billing"]).unwrap().contains("TABLE billing."));

    let dump = pg_dump(&url, &["-t", "public.*", "-t", "billing.*"]).unwrap();
    assert!(!dump.contains("CREATE SCHEMA"));
    let copy = Service { database: server.database().await };
    copy.run("postgres", &format!("CREATE SCHEMA billing;\n{dump}"));
    assert_eq!(send(&copy.pool("app", NEW_PATH), "new").await, [Outcome::Processed(15)]);
}

#[tokio::test]
async fn a_start_after_a_restore_of_tables_warns_until_the_service_may_use_the_new_schema() {
    const WARNING: [&str; 2] = ["WARN", r#"leaves ["billing"] out of `search_path`"#];
    let server = server_with_accounts().await;
    let service = moved(&server).await;
    send(&service.start("public").await.unwrap(), "new").await;

    let dump = pg_dump(service.database.url(), &["-t", "public.*", "-t", "billing.*"]).unwrap();
    let copy = Service { database: server.database().await };
    copy.run("postgres", &format!("CREATE SCHEMA billing;\n{dump}"));
    copy.run("postgres", "GRANT CREATE ON SCHEMA public TO migrations");
    log::start();
    let pool = copy.start("public").await.unwrap();
    assert!(log::has_line(&WARNING), "{}", log::text());
    assert_eq!(send(&pool, "in the old tables").await, [Outcome::Processed(15)]);
    pool.close().await;

    // The repair that the warning names.
    copy.run("postgres", &copy_to_billing("wallets.credit"));
    copy.run("postgres", "GRANT USAGE ON SCHEMA billing TO app");
    log::start();
    let pool = copy.start("public").await.unwrap();
    assert!(!log::has_line(&WARNING), "{}", log::text());
    for message in ["old", "new", "in the old tables"] {
        assert_eq!(send(&pool, message).await, [], "{message}");
    }
}

#[tokio::test]
async fn a_pattern_without_a_schema_matches_only_in_the_search_path() {
    let server = server_with_accounts().await;
    let service = moved(&server).await;
    service.run("dba", GRANT_TO_BACKUP);
    service.run("postgres", "ALTER ROLE backup SET search_path = billing");

    let url = url_as("backup", service.database.url());
    for (pattern, has_public) in [("processed_messages*", false), (&dump_pattern(), true)] {
        let dump = pg_dump(&url, &["-t", pattern]).unwrap();
        assert_eq!(dump.contains("COPY public.processed_messages"), has_public, "{pattern}");
    }
}

#[tokio::test]
async fn a_restore_leaves_the_old_tables_open_until_the_revoke_has_run_in_both_schemas() {
    let server = server_with_accounts().await;
    let service = moved(&server).await;
    service.move_own_tables("USAGE, CREATE");
    service.run("dba", GRANT_TO_BACKUP);

    let copy = restore(&server, &pg_dump(&url_as("backup", service.database.url()), &[]).unwrap()).await;
    let open_tables = async |schema: &str| {
        let tables = format!("pg_tables WHERE schemaname = '{schema}' AND tablename ~ '^processed_messages'");
        let table = "schemaname || '.' || tablename";
        copy.count(&format!("{tables} AND has_table_privilege('anon', {table}, 'SELECT, DELETE')")).await
    };
    let revoke_in = |schema: &str| {
        copy.run("dba", &format!("SET search_path = {schema};\n{}", recipe("deploying", "Accounts", 1)));
    };
    let read_values = || psql(&url_as("anon", copy.database.url()), "SELECT value FROM public.processed_messages");

    assert_eq!((open_tables("billing").await, open_tables("public").await), (18, 18));
    revoke_in("billing");
    assert_eq!((open_tables("billing").await, open_tables("public").await), (0, 18));
    assert_eq!(read_values(), "");
    revoke_in("public");
    assert_eq!((open_tables("billing").await, open_tables("public").await), (0, 0));
    assert!(read_values().contains("permission denied"));

    let pool = copy.start(NEW_PATH).await.unwrap();
    assert_eq!(send(&pool, "old").await, []);
    assert_eq!(send(&pool, "new").await, [Outcome::Processed(10)]);
}
