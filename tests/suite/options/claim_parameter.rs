//! `#[claim]` gives the body its own message's claim, in which each template has read its own fields.

use std::collections::BTreeMap;

use idempotent_runtime::{Claim, idempotent};
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::World;
use crate::suite::harness::batches::each_result;
use crate::suite::harness::results::labels;

struct Parcel {
    ids: Vec<(u8, u8)>,
    headers: BTreeMap<&'static str, &'static str>,
    route: &'static str,
}

#[idempotent(
    key = "{parcel.ids[1].0}",
    sender = r#"{parcel.headers["shop"]}"#,
    sequence(entity = "{parcel.route.to_uppercase()}", number = "parcel.ids[0].1", ties = "skip"),
    batch(name = "identify_parcels", over = "parcel")
)]
async fn identify_parcel(
    _tx: &mut Transaction<'_, Db>,
    parcel: &Parcel,
    #[claim] claim: &Claim,
) -> sqlx::Result<String> {
    Ok([claim.stored_sender()?, claim.stored_key()?, claim.stored_entity()?].join(" "))
}

#[tokio::test]
async fn each_run_gets_the_claim_of_its_message() {
    let world = World::new().await;
    let parcels = [
        Parcel { ids: vec![(1, 2), (3, 4)], headers: [("shop", "north")].into(), route: "air" },
        Parcel { ids: vec![(1, 2)], headers: [("shop", "north")].into(), route: "road" },
        Parcel { ids: vec![(1, 2), (5, 6)], headers: [("other", "north")].into(), route: "rail" },
        Parcel { ids: vec![(1, 2), (7, 8)], headers: [("shop", "south")].into(), route: "sea" },
    ];
    assert_eq!(identify_parcel(&world.pool, &parcels[0]).await.unwrap().value().unwrap(), "north 3 AIR");
    let mut results = each_result(identify_parcels(&world.pool, &parcels).await).unwrap();
    assert_eq!(labels(&results), ["duplicate", "MissingKey", "MissingKey", "processed"]);
    assert_eq!(results.remove(3).unwrap().value().unwrap(), "south 7 SEA");
}
