//! Gives a handler with `sequence` the positions of entities that have a history.

use std::assert_matches;

use idempotent_runtime::{Claim, Error, Outcome, Template, Ties, UnixSeconds, deliver};

use crate::harness::fixture::{Fixture, recipe};

async fn send(db: &Fixture, claim: Claim) -> sqlx::Result<Outcome<()>> {
    deliver(&db.app, &claim, async |_| Ok(())).await
}

#[tokio::test]
async fn a_ledger_goes_on_from_its_last_version_and_a_new_one_from_the_first() {
    let db = Fixture::new().await;
    db.execute("CREATE TABLE ledgers (id bigint, version bigint); INSERT INTO ledgers VALUES (8, 40)").await;
    let entry = |ledger: i64, version| Claim::in_sequence("ledger.book", ledger, version).unwrap().consecutive_from(1);
    let error = send(&db, entry(8, 41)).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::SequenceGap { .. }));

    db.execute(&recipe("adopting", "Positions", 0)).await;
    for (ledger, version, outcome) in [(8, 1, "stale"), (8, 40, "stale"), (8, 41, "processed"), (9, 1, "processed")] {
        assert_eq!(send(&db, entry(ledger, version)).await.unwrap().as_str(), outcome, "{ledger} {version}");
    }
}

#[tokio::test]
async fn the_latest_tied_event_is_stopped_only_by_its_imported_claim() {
    const CREATED: i64 = 1_700_000_000;
    let db = Fixture::new().await;
    let entity = || Template::new("order:{id}", &[&"a:b c"]).unwrap();
    let claim = |id: &str| Claim::new("shop.orders", id).unwrap().sender("acme");
    let position = Claim::in_sequence("shop.orders", entity(), CREATED * 1_000_000).unwrap().sender("acme");
    send(&db, position).await.unwrap();
    send(&db, claim("imported")).await.unwrap();

    for (id, created, outcome) in
        [("older", CREATED - 1, "stale"), ("imported", CREATED, "duplicate"), ("not imported", CREATED, "processed")]
    {
        let event = claim(id).sequence(entity(), UnixSeconds(created)).ties(Ties::Run);
        assert_eq!(send(&db, event).await.unwrap().as_str(), outcome, "{id}");
    }
}
