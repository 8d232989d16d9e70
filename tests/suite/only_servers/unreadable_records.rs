//! This program has default names, so `migrate` does not succeed before it has read the records.

use std::pin::pin;

use idempotent_runtime::{is_transient, migrate};
use servers::{Cut, FrozenClock, Proxy, eventually, log};
use sqlx::{Connection as _, Database as _, Executor as _, Pool};

use crate::Db;
use crate::suite::harness::renamed_handlers::{KEYED, OLD, earlier_version, printed_names, records_of};
use crate::suite::harness::stepping::{run_until, step};
use crate::suite::harness::{World, beginning_with};

#[tokio::test]
async fn a_start_that_gets_no_reply_fails_with_a_transient_error_and_records_nothing() {
    let world = World::new().await;
    earlier_version(&world, &[KEYED], &[]).await;
    let proxy = Proxy::start(world.database.direct_url()).await;
    let pool = Pool::<Db>::connect(proxy.url()).await.unwrap();
    proxy.cut(Cut::Silent("FROM processed_messages_positions"));

    let _clock = FrozenClock::start();
    let mut migration = pin!(migrate(&pool));
    assert!(run_until(migration.as_mut(), || !proxy.is_waiting()).await.is_none());
    let error = step(migration, 51, "never logged").await.expect("the read should time out").unwrap_err();
    assert!(is_transient(&error) && error.to_string().contains("cannot read the handlers' names"), "{error}");
    assert_eq!(records_of(&world, KEYED).await, 0);
}

#[tokio::test]
async fn a_start_waits_past_the_servers_own_limits_and_is_then_checked() {
    let (lock, limits): (_, &[_]) = if Db::NAME == "PostgreSQL" {
        ("BEGIN; LOCK TABLE processed_messages_positions", &["SET statement_timeout = '3s'", "SET lock_timeout = '1s'"])
    } else {
        ("LOCK TABLES processed_messages_positions WRITE", &["SET lock_wait_timeout = 1"])
    };
    let world = World::new().await;
    earlier_version(&world, &[KEYED], &[OLD]).await;
    for limit in limits {
        let mut holder = <Db as sqlx::Database>::Connection::connect(world.database.direct_url()).await.unwrap();
        holder.execute(lock).await.unwrap();
        let pool = beginning_with(limit).connect(world.database.direct_url()).await.unwrap();
        log::start();
        let unlock = async {
            eventually("the read is retried", async || log::has_line(&["waiting to read the records"])).await;
            holder.close().await.unwrap();
        };
        let (migrated, ()) = tokio::join!(migrate(&pool), unlock);
        assert_eq!(printed_names(migrated), [OLD, KEYED], "{limit}");
    }
}
