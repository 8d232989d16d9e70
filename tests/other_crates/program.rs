//! The program that `main.rs` builds. Its argument is the URL of a database that the default build has written to.

mod json;
mod values;

use idempotent_runtime::{Claim, KeyPart as _, Outcome, replay};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sqlx::SqlitePool;

use crate::json::{parse, submit};

#[tokio::main]
async fn main() {
    assert!(json::has_arbitrary_precision());
    let pool = SqlitePool::connect(&std::env::args().nth(1).unwrap()).await.unwrap();

    json::submit_bodies(&pool, "default", Outcome::Duplicate).await;
    json::submit_bodies(&pool, "features", Outcome::Processed(())).await;
    json::check_fields(&pool, "features").await;
    values::check(&pool, "features").await;
    stored_fingerprints_still_match(&pool).await;
    keys_keep_every_digit();
    floats_in_tagged_enums_are_replayed(&pool).await;
    a_renamed_field_is_noticed_behind_any_number(&pool).await;
}

/// These are the fingerprints that commit `d58148a` stores with `arbitrary_precision`.
async fn stored_fingerprints_still_match(pool: &SqlitePool) {
    for (text, stored) in [
        ("0.10000000000000001", "d5312ed14463cd669e32289b28705ed920bb15b404f2804a4996ec88aabb90b6"),
        ("100000000000000000000", "d5312ed17bfbd5c4e03c9fb90d62a5dde5e00b54d55c46e9f4a803aea162b80c"),
        ("[-0]", "d5312ed1d96e74a71dac47ee699122c933371b67cf497222a52e8917219bda07"),
    ] {
        let claim = Claim::new("stored", text).unwrap().allow_replay_without_sender();
        submit(pool, claim.clone()).await.unwrap();
        let update = "UPDATE processed_messages SET fingerprint = unhex(?) WHERE consumer = 'stored'";
        sqlx::query(update).bind(stored).execute(pool).await.unwrap();

        assert_eq!(submit(pool, claim.clone().fingerprint(parse(text))).await.expect(text), Outcome::Duplicate);
        submit(pool, claim.fingerprint(parse("0.2"))).await.expect_err(text);
    }
}

fn keys_keep_every_digit() {
    for text in ["7", "-0", "100000000000000000001"] {
        assert_eq!(parse(text).key_part().as_deref(), Some(text));
    }
}

/// serde buffers the content of a tagged enum, where `arbitrary_precision` turns a float into a map.
async fn floats_in_tagged_enums_are_replayed(pool: &SqlitePool) {
    #[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "status")]
    enum Reply {
        Quoted { rate: f64, fee: f32 },
    }

    let claim = Claim::new("quote", 1).unwrap().allow_replay_without_sender();
    let reply = Reply::Quoted { rate: 1.1, fee: 0.1 };
    for expected in [Outcome::Processed(reply), Outcome::Replayed(reply)] {
        assert_eq!(replay(pool, &claim, async |_| Ok::<_, sqlx::Error>(reply)).await.unwrap(), expected);
    }
}

/// With a float in the tagged enum, the value is read through a `Value`, and otherwise straight from its text.
async fn a_renamed_field_is_noticed_behind_any_number(pool: &SqlitePool) {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "status")]
    enum Quote {
        Missing,
        Quoted { rate: f64 },
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Receipt {
        refunded: Option<u8>,
    }
    type Reply = (Quote, f64, u128, Value, Receipt);

    for quote in [r#"{"status":"Missing"}"#, r#"{"status":"Quoted","rate":1.1}"#] {
        for (field, expected) in [("refunded", "replayed"), ("refund", "duplicate")] {
            let stored = parse(&format!(r#"[{quote},0.1,{},[1.50,1e999],{{"{field}":9}}]"#, u128::MAX));
            let claim = Claim::new("receipt", (quote, field)).unwrap().allow_replay_without_sender();
            replay(pool, &claim, async |_| Ok::<_, sqlx::Error>(stored.clone())).await.unwrap();

            let retry = replay(pool, &claim, async |_| Err::<Reply, _>(sqlx::Error::RowNotFound)).await.unwrap();
            assert_eq!(retry.as_str(), expected, "{stored}");
            if let Outcome::Replayed(reply) = retry {
                assert_eq!(serde_json::to_value(reply).unwrap(), stored);
            }
        }
    }
}
