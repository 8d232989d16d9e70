//! Gives a handler with `sequence` the positions of entities that have a history.

use std::assert_matches;

use idempotent_runtime::{
    Claim, Database, Error, Outcome, Template, Ties, UnixMillis, UnixSeconds, deliver, deliver_batch, migrate,
    per_message,
};
use sqlx::Pool;

use crate::harness::fixture::Fixture;

/// Imports positions as the page's listing imports ids, and returns the first error.
pub(crate) async fn import<DB: Database>(pool: &Pool<DB>, claims: impl IntoIterator<Item = Claim>) -> sqlx::Result<()> {
    let claims: Vec<_> = claims.into_iter().map(Ok).collect();
    let batch = Box::pin(deliver_batch(pool, claims, async |_, _| Ok::<_, sqlx::Error>(())));
    per_message(batch.await)?.try_for_each(|result| result.map(drop))
}

async fn send<DB: Database>(pool: &Pool<DB>, claim: Claim) -> sqlx::Result<Outcome<()>> {
    deliver(pool, &claim, async |_| Ok(())).await
}

/// A ledger goes on from its last version, and a new one from the first.
async fn check_consecutive_numbers<DB: Database>(pool: &Pool<DB>) {
    let position = |ledger: i64, version| Claim::in_sequence("ledger.book", ledger, version).unwrap().sender("acme");
    let entry = |ledger, version| position(ledger, version).consecutive_from(1);
    for error in [send(pool, entry(8, 41)).await.unwrap_err(), import(pool, [entry(8, 40)]).await.unwrap_err()] {
        assert_matches!(Error::find(&error), Some(Error::SequenceGap { .. }));
    }

    // Ledger 10 has had no entry. The second import changes nothing.
    for expected in ["processed", "stale"] {
        import(pool, [position(8, 40), position(10, 0)]).await.unwrap();
        for (ledger, version, outcome) in
            [(8, 1, "stale"), (8, 40, "stale"), (8, 41, expected), (9, 1, expected), (10, 1, expected)]
        {
            assert_eq!(send(pool, entry(ledger, version)).await.unwrap().as_str(), outcome, "{ledger} {version}");
        }
    }
}

async fn check_timestamps<DB: Database>(pool: &Pool<DB>) {
    const CREATED: i64 = 1_700_000_000_123;
    let position = |order: &str, millis| Claim::in_sequence("shop.orders", order, UnixMillis(millis)).unwrap();
    import(pool, [position("skip", CREATED)]).await.unwrap_err();
    import(pool, ["skip", "run"].map(|order| position(order, CREATED).ties(Ties::Skip))).await.unwrap();

    for (order, ties, tied) in [("skip", Ties::Skip, "stale"), ("run", Ties::Run, "processed")] {
        for (created, outcome) in [(CREATED - 1, "stale"), (CREATED, tied), (CREATED + 1, "processed")] {
            let event = Claim::new("shop.orders", (order, created)).unwrap().sequence(order, UnixMillis(created));
            assert_eq!(send(pool, event.ties(ties)).await.unwrap().as_str(), outcome, "{order} {created}");
        }
    }
}

async fn check<DB: Database>(database: servers::Database) {
    let pool = Pool::<DB>::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    check_consecutive_numbers(&pool).await;
    check_timestamps(&pool).await;
}

#[tokio::test]
async fn an_entity_goes_on_from_its_imported_number_or_timestamp() {
    check::<sqlx::Postgres>(servers::Database::postgres().await).await;
    check::<sqlx::MySql>(servers::Database::mariadb().await).await;
    check::<sqlx::Sqlite>(servers::Database::sqlite().await).await;
}

#[tokio::test]
async fn the_latest_tied_event_is_stopped_only_by_its_imported_claim() {
    const CREATED: i64 = 1_700_000_000;
    let db = Fixture::new().await;
    let entity = || Template::new("order:{id}", &[&"a:b c"]).unwrap();
    let claim = |id: &str| Claim::new("shop.orders", id).unwrap().sender("acme");
    let position = Claim::in_sequence("shop.orders", entity(), UnixSeconds(CREATED)).unwrap().sender("acme");
    import(&db.app, [position.ties(Ties::Skip)]).await.unwrap();
    send(&db.app, claim("imported")).await.unwrap();

    for (id, created, outcome) in
        [("older", CREATED - 1, "stale"), ("imported", CREATED, "duplicate"), ("not imported", CREATED, "processed")]
    {
        let event = claim(id).sequence(entity(), UnixSeconds(created)).ties(Ties::Run);
        assert_eq!(send(&db.app, event).await.unwrap().as_str(), outcome, "{id}");
    }
}
