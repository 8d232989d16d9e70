//! What `migrate` reports when a server does not answer one of its requests.

use std::assert_matches;
use std::io::ErrorKind;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use idempotent_runtime::migrate;
use servers::{Cut, FrozenClock, Proxy, log};
use sqlx::Pool;
use tokio::time::{advance, sleep};

use crate::Db;
use crate::suite::harness::World;
use crate::suite::harness::stepping::{run_until, step};
use crate::suite::harness::tables::POSITIONS;

/// What the extra connection learns about the migration's session.
#[derive(Clone, Copy, Debug)]
enum Probe {
    Active,
    Idle,
    Unanswered,
}

impl Probe {
    /// Makes the next probe of an idle session end this way, and returns what it must log.
    fn arrange(self, proxy: &Proxy) -> [&'static str; 2] {
        proxy.reset();
        match self {
            Self::Active => {
                proxy.rewrite("'Client'", "'Absent'");
                proxy.rewrite("'Sleep'", "'Never'");
                ["INFO", "the migration is still running"]
            }
            Self::Idle => ["WARN", "the session is idle or has ended"],
            Self::Unanswered => {
                proxy.rewrite("id FROM", "no FROM");
                ["WARN", "but the server is up"]
            }
        }
    }
}

/// Loses a migration's request, lets each probe happen after its seconds, and expects an error in place of the next.
async fn assert_gives_up_after(probes: &[(u64, Probe)]) {
    const PROBED: &str = "the migration is still running";

    let world = World::new().await;
    POSITIONS.remove(&world).await;
    let proxy = Proxy::start(world.database.direct_url()).await;
    let pool = Pool::<Db>::connect(proxy.url()).await.unwrap();
    proxy.cut(Cut::Silent("CREATE TABLE"));

    let _clock = FrozenClock::start();
    let mut migration = pin!(migrate(&pool));
    assert!(run_until(migration.as_mut(), || !proxy.is_waiting()).await.is_none());
    for (index, &(seconds, probe)) in probes.iter().enumerate() {
        let line = probe.arrange(&proxy);
        let result = step(migration.as_mut(), seconds, PROBED).await;
        assert!(result.is_none() && log::has_line(&line), "probe {index}: {result:?}, {}", log::text());
    }
    tokio::join!(sleep(Duration::from_secs(21)), advance(Duration::from_secs(22)));
    assert!(migration.as_mut().now_or_never().is_none());
    // The migration has given up, and now waits for its connection to recover or close.
    drop(proxy);
    let error = step(migration, 0, PROBED).await.expect("the migration should give up").unwrap_err();
    assert_matches!(&error, sqlx::Error::Io(error) if error.kind() == ErrorKind::TimedOut);
}

#[tokio::test]
async fn a_migration_fails_once_three_probes_have_found_its_session_idle() {
    use Probe::{Active, Idle, Unanswered};

    assert_gives_up_after(&[Active, Idle, Idle, Active, Idle, Unanswered, Idle, Idle].map(|probe| (21, probe))).await;
}

#[tokio::test]
async fn a_migration_fails_an_hour_after_it_was_last_seen_running() {
    assert_gives_up_after(&[(3000, Probe::Active), (3599, Probe::Unanswered)]).await;
}
