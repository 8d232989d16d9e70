//! The claim has the handler's retention, and none of its other options.

use std::time::Duration;

use idempotent_runtime::{Claim, Outcome, Ties, UnixSeconds, deliver, idempotent, replay};
use sqlx::Transaction;

use crate::Db;
use crate::suite::format::rows::Rows;
use crate::suite::harness::World;

const OK: sqlx::Result<()> = Ok(());

async fn import(world: &World, claim: sqlx::Result<Claim>) -> sqlx::Result<()> {
    deliver(&world.pool, &claim?, async |_| OK).await.map(drop)
}

#[idempotent(key = "{id}", retention = "forever")]
async fn of_forever(_tx: &mut Transaction<'_, Db>, id: u8) -> sqlx::Result<()> {
    OK
}

#[idempotent(key = "{id}")]
async fn of_kept(_tx: &mut Transaction<'_, Db>, id: u8) -> sqlx::Result<()> {
    OK
}

#[idempotent(
    key = "{id}",
    sender = "{shop}",
    retention = "2h",
    occurred_at = "time",
    sequence(entity = "{order}", number = "version", ties = "run"),
    fingerprint = "{order}:{version}",
    replay
)]
async fn of_everything(
    _tx: &mut Transaction<'_, Db>,
    (id, shop): (u8, &str),
    (order, version): (&str, i64),
    time: Option<UnixSeconds>,
) -> sqlx::Result<i64> {
    Ok(version)
}

fn claim_of_everything() -> sqlx::Result<Claim> {
    Claim::of("tests.of_everything", &[("id", &1), ("shop", &"eu")])
}

#[tokio::test]
async fn an_import_stores_the_retention_and_no_fingerprint_or_position() {
    let world = World::new().await;
    let imports = async {
        import(&world, claim_of_everything()).await?;
        import(&world, Claim::of("tests.of_forever", &[("id", &1)])).await?;
        import(&world, Claim::of("tests.of_kept", &[("id", &1)])).await
    };
    let rows = Rows::after(&world, Box::pin(imports)).await;
    let claims = [
        "tests.of_everything | eu | 1 | now | now+2h | random | NULL | NULL",
        "tests.of_forever |  | 1 | now | now+36500d | random | NULL | NULL",
        "tests.of_kept |  | 1 | now | now+36500d | random | NULL | NULL",
    ];
    assert_eq!(rows.claims, claims);
    assert_eq!(rows.positions, [""; 0]);

    assert_eq!(
        of_everything(&world.pool, (1, "eu"), ("a", 5), Some(UnixSeconds(1))).await.unwrap(),
        Outcome::Duplicate
    );
    assert_eq!(of_forever(&world.pool, 1).await.unwrap(), Outcome::Duplicate);
    assert_eq!(of_kept(&world.pool, 1).await.unwrap(), Outcome::Duplicate);
}

#[tokio::test]
async fn an_imported_value_is_replayed() {
    let world = World::new().await;
    replay(&world.pool, &claim_of_everything().unwrap(), async |_| Ok::<_, sqlx::Error>(9)).await.unwrap();
    assert_eq!(of_everything(&world.pool, (1, "eu"), ("a", 5), None).await.unwrap(), Outcome::Replayed(9));
}

#[tokio::test]
async fn settling_by_hand_replaces_the_retention_and_adds_the_sequence() {
    let world = World::new().await;
    let settled =
        claim_of_everything().unwrap().retention(Duration::from_hours(36_500 * 24)).sequence("a", 5).ties(Ties::Skip);
    let rows = Rows::after(&world, Box::pin(import(&world, Ok(settled)))).await;
    assert_eq!(rows.claims, ["tests.of_everything | eu | 1 | now | now+36500d | random | NULL | NULL"]);
    assert_eq!(rows.positions, ["tests.of_everything | eu | a | 5 | now | random"]);
    assert_eq!(of_everything(&world.pool, (2, "eu"), ("a", 4), None).await.unwrap(), Outcome::Stale);
}
