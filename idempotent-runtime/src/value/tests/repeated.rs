//! A member that is written several times is replayed only if it has one value.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{claim, encode, read};

#[derive(Debug, Serialize, Deserialize)]
struct Created<T, R = Value> {
    id: T,
    #[serde(flatten)]
    resource: R,
}

fn created<T>(id: T, in_resource: &Value) -> Created<T> {
    Created { id, resource: json!({"id": in_resource, "name": "Z\u{fc}rich"}) }
}

/// Asserts that a repeat gets a value with the same JSON, as a client would parse it.
#[track_caller]
fn assert_same_answer<T: Serialize + DeserializeOwned + Debug>(value: &T) {
    let stored = encode(&claim(), value).unwrap().unwrap_or_else(|| panic!("{value:?} is not stored"));
    let replayed = read::<T>(&stored).unwrap_or_else(|| panic!("{stored} is not replayed"));
    assert_eq!(json!(replayed), json!(value));
}

#[track_caller]
fn assert_withheld<T: Serialize + DeserializeOwned>(value: &T) {
    assert_eq!(encode(&claim(), value).unwrap(), None);
}

/// Each differs from the others, many only in their type, in their order or deep inside.
fn values() -> Vec<Value> {
    let json = r#"[
        null, "null", false, true, "true", 0, 0.0, -0.0, 1, -1, 1.0, "1", 0.1, 1e300, "", "\u00e9", "e",
        18446744073709551614, 18446744073709551615, -9223372036854775808,
        [], [[]], [null], [1], [1, 1], [1, 2], [2, 1], [[1], 2], [{"a": 1}, {"a": 2}], [{"a": 2}, {"a": 1}],
        {}, {"a": null}, {"a": 1}, {"b": 1}, {"a": 1, "b": 2}, {"a": 2, "b": 1}, {"id": {"id": 1}},
        {"a": [{"b": {"c": [1, "x"]}}]}, {"a": [{"b": {"c": [1, "y"]}}]}
    ]"#;
    serde_json::from_str(json).unwrap()
}

#[test]
fn twice_only_with_one_value() {
    for (row, first) in values().iter().enumerate() {
        for (column, second) in values().iter().enumerate() {
            let value = created(first.clone(), second);
            if row == column { assert_same_answer(&value) } else { assert_withheld(&value) }
        }
    }
}

#[test]
fn three_times_only_with_one_value() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Merged {
        id: Value,
        #[serde(flatten)]
        first: Value,
        #[serde(flatten)]
        second: Value,
    }
    let merged = |id: &Value, first, second| Merged {
        id: id.clone(),
        first: json!({"id": first}),
        second: json!({"id": second}),
    };
    let other = &json!("other");
    for same in &values() {
        assert_same_answer(&merged(same, same, same));
        assert_withheld(&merged(other, same, same));
        assert_withheld(&merged(same, other, same));
        assert_withheld(&merged(same, same, other));
    }
}

#[test]
fn an_object_with_its_members_in_another_order() {
    let members = || (0..50).map(|number| (number.to_string(), number));
    assert_same_answer(&created(members().collect::<HashMap<_, _>>(), &members().collect()));
}

#[test]
fn inside_arrays_maps_and_enums() {
    #[derive(Debug, Serialize, Deserialize)]
    enum External {
        Created(Vec<Created<u8>>),
    }
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Internal {
        Created(Created<u8>),
    }
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "type", content = "content")]
    enum Adjacent {
        Created(Created<u8>),
    }
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Created(Created<u8>),
    }
    let same = |id| created(id, &json!(id));
    assert_same_answer(&External::Created(vec![same(1), same(2), same(1)]));
    assert_same_answer(&(Internal::Created(same(1)), Adjacent::Created(same(2)), Untagged::Created(same(3))));
    assert_same_answer(&BTreeMap::from([(1, Some(same(1))), (2, None)]));
    assert_same_answer(&created(same(1), &json!(same(1))));

    let different = || created(2, &json!(1));
    assert_withheld(&External::Created(vec![same(1), different(), same(2)]));
    assert_withheld(&Internal::Created(different()));
    assert_withheld(&Adjacent::Created(different()));
    assert_withheld(&Untagged::Created(different()));
    assert_withheld(&created(different(), &json!(different())));
}

#[test]
fn a_key_with_the_name_of_a_tag() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Declined(Value),
        Paid(Value),
    }
    assert_same_answer(&Tagged::Paid(json!({"type": "Paid", "cents": 9})));
    assert_withheld(&Tagged::Declined(json!({"type": "Paid", "cents": 9})));
}

/// The struct ignores its own `tag`, which is stored twice and written again once.
#[test]
fn a_repeated_object_is_not_taken_for_a_renamed_field() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Id {
        number: u8,
    }
    assert_same_answer(&created(Id { number: 1 }, &json!({"number": 1, "type": "Id"})));
}

#[test]
fn a_repeat_hides_no_other_loss() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Reply {
        Accepted { id: u8 },
        Created(Created<u8>),
    }
    assert_withheld(&Reply::Created(created(1, &json!(1))));
}

/// The outer field takes the member, so the flattened struct cannot be read back. An error would fail every retry.
#[test]
fn a_member_that_two_structs_require_is_withheld() {
    assert_withheld(&Created { id: 1, resource: Created { id: 1, resource: json!({}) } });
}
