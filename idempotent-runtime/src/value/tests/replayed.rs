//! What is not taken for a renamed field.

use std::collections::{HashMap, HashSet};

use serde::{Deserialize, Serialize};

use super::{NEW, OLD, Receipt, assert_refused, assert_replayed, assert_round_trip, read};

#[test]
fn an_added_or_a_removed_field() {
    assert_replayed::<Receipt>(r#"{"id":1}"#);
    assert_replayed::<Receipt>(r#"{"id":1,"refunded":null,"removed":{"a":[1]}}"#);
    assert_replayed::<Receipt>("[1,9]");
}

#[test]
fn both_at_once_only_if_the_removed_member_is_null() {
    assert_replayed::<Receipt>(r#"{"id":1,"removed":null}"#);
    assert_refused::<Receipt>(r#"{"id":1,"removed":2}"#);
}

#[test]
fn a_field_added_to_one_struct_and_removed_from_another() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Page<T> {
        item: T,
        next: Option<u8>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Reply {
        Paid { id: u8, fee: Option<u8> },
        Declined { id: u8 },
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(rename = "Receipt")]
    struct Namesake {
        id: u8,
    }
    assert_replayed::<Page<Receipt>>(r#"{"item":{"id":1},"next":null,"removed":2}"#);
    assert_replayed::<Page<Page<u8>>>(r#"{"item":{"item":1},"next":null,"removed":2}"#);
    assert_replayed::<Vec<Reply>>(r#"[{"Paid":{"id":1}},{"Declined":{"id":1,"removed":2}}]"#);
    // The items of an array count as one struct.
    assert_refused::<(Receipt, Namesake)>(r#"[{"id":1},{"id":1,"removed":2}]"#);
}

#[test]
fn an_alias_unless_a_field_was_removed_too() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Aliased {
        id: u8,
        #[serde(alias = "refund", alias = "returned")]
        refunded: Option<u8>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Reply {
        #[serde(alias = "Old")]
        New {
            #[serde(alias = "refund")]
            refunded: Option<u8>,
            #[serde(skip_serializing_if = "Option::is_none")]
            note: Option<u8>,
        },
    }
    for member in [r#""refund":9"#, r#""refund":null"#, r#""returned":9"#, r#""refunded":9"#] {
        assert_replayed::<Aliased>(&format!(r#"{{"id":1,{member}}}"#));
    }
    assert_replayed::<Reply>(r#"{"Old":{"refund":9}}"#);
    assert_replayed::<Aliased>(r#"{"id":1,"refunded":9,"removed":2}"#);
    assert_refused::<Aliased>(r#"{"id":1,"refund":9,"removed":2}"#);
    assert_refused::<Reply>(r#"{"Old":{"refund":9,"removed":2}}"#);
}

#[test]
fn a_field_that_keeps_its_stored_name() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Kept {
        id: u8,
        #[serde(rename = "refund")]
        refunded: Option<u8>,
    }
    assert_eq!(read(OLD), Some(Kept { id: 1, refunded: Some(9) }));
}

/// Ignores and lacks members of its own JSON in every way.
#[derive(Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "type")]
struct Lopsided {
    id: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<u32>,
    #[serde(skip_deserializing)]
    only_written: u8,
    #[serde(default, skip_serializing)]
    only_read: u8,
    #[serde(skip)]
    secret: u8,
    #[serde(default, rename(serialize = "out", deserialize = "in"))]
    one_way: u8,
}

#[test]
fn an_unchanged_type_that_ignores_and_lacks_members() {
    let item = |id| Lopsided { id, note: (id % 2 == 0).then_some(id), ..Lopsided::default() };
    assert_round_trip(item(1));
    assert_round_trip((0..100).map(item).collect::<HashSet<_>>());
    assert_round_trip((0..100).map(|id| (id, item(id))).collect::<HashMap<_, _>>());
}

#[test]
fn a_field_added_to_or_removed_from_such_a_type() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Added {
        id: u8,
        fee: Option<u8>,
    }
    assert_replayed::<Added>(r#"{"type":"Added","id":1}"#);
    assert_replayed::<Lopsided>(r#"{"type":"Lopsided","id":1,"only_written":3,"out":4,"removed":2}"#);
}

/// The value's own JSON has `null` where the stored one has a number.
#[test]
fn an_unchanged_optional_field_that_is_only_written() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Computed {
        #[serde(skip_deserializing)]
        total: Option<u8>,
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<u8>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Added {
        #[serde(skip_deserializing)]
        total: Option<u8>,
        fee: Option<u8>,
    }
    assert_replayed::<Computed>(r#"{"total":3}"#);
    assert_replayed::<Added>(r#"{"total":3}"#);
}

#[test]
fn text_after_the_value_is_an_error() {
    assert_eq!(read::<Receipt>(&format!("{NEW} 1")), None);
}

/// The reference of `replay` lists these as limits.
#[test]
fn the_changes_that_stay_unseen() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Omitted {
        id: u8,
        #[serde(skip_serializing_if = "Option::is_none")]
        refunded: Option<u8>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Flattened {
        #[serde(flatten)]
        receipt: Receipt,
        fee: Option<u8>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Paid(Receipt),
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Paid(Receipt),
    }
    assert_replayed::<Omitted>(OLD);
    assert_replayed::<Flattened>(OLD);
    assert_replayed::<Flattened>(r#"{"id":1,"refunded":9,"charge":2}"#);
    assert_replayed::<Untagged>(OLD);
    assert_replayed::<Tagged>(r#"{"type":"Paid","id":1,"refund":9}"#);
}
