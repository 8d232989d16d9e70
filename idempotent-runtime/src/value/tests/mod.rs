//! Which stored JSON is replayed after a value's type has changed.

mod renamed;
mod repeated;
mod replayed;

use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::json::{decode, encode};
use crate::Claim;

/// Its field `refunded` was `refund` in [`OLD`].
#[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Receipt {
    id: u8,
    refunded: Option<u8>,
}

const OLD: &str = r#"{"id":1,"refund":9}"#;
const NEW: &str = r#"{"id":1,"refunded":9}"#;

pub(super) fn claim() -> Claim {
    Claim::new("tests", 1).unwrap()
}

fn read<T: Serialize + DeserializeOwned>(json: &str) -> Option<T> {
    decode(&claim(), json)
}

/// Asserts that `json` is replayed as what `serde_json` reads from it.
#[track_caller]
fn assert_replayed<T: Serialize + DeserializeOwned + Debug + PartialEq>(json: &str) {
    assert_eq!(read::<T>(json), Some(serde_json::from_str(json).unwrap()), "{json}");
}

/// Asserts that `json` is not replayed, although `serde_json` accepts it.
#[track_caller]
fn assert_refused<T: Serialize + DeserializeOwned + Debug>(json: &str) {
    serde_json::from_str::<T>(json).unwrap();
    let value = read::<T>(json);
    assert!(value.is_none(), "{json} is replayed as {value:?}");
}

#[track_caller]
fn assert_round_trip<T: Serialize + DeserializeOwned + Debug + PartialEq>(value: T) {
    assert_eq!(read(&encode(&claim(), &value).unwrap().unwrap()), Some(value));
}
