//! A renamed field is noticed wherever its struct is.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::net::Ipv4Addr;

use serde::de::{DeserializeOwned, Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::{NEW, OLD, Receipt, assert_refused, assert_replayed, read};

/// Puts a receipt in place of the `@` in `json`. Only the old one must be refused, and the new one must lose nothing.
#[track_caller]
fn assert_seen<T: Serialize + DeserializeOwned + Debug>(json: &str) {
    let new = json.replace('@', NEW);
    assert_eq!(serde_json::to_string(&read::<T>(&new).expect(&new)).unwrap(), new);
    assert_refused::<T>(&json.replace('@', OLD));
}

#[test]
fn in_containers() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Newtype(Receipt);
    #[derive(Debug, Serialize, Deserialize)]
    struct Pair(u8, Receipt);
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(transparent)]
    struct Transparent {
        receipt: Receipt,
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Tree {
        children: Vec<Tree>,
        leaf: Option<Receipt>,
    }
    assert_seen::<Receipt>("@");
    assert_seen::<Option<Box<Receipt>>>("@");
    assert_seen::<Newtype>("@");
    assert_seen::<Transparent>("@");
    assert_seen::<Pair>("[1,@]");
    assert_seen::<(u8, Receipt, bool)>("[1,@,true]");
    assert_seen::<[Receipt; 1]>("[@]");
    assert_seen::<HashSet<Receipt>>("[@]");
    assert_seen::<Vec<Option<Receipt>>>(&format!("[null,{NEW},@,{NEW}]"));
    assert_seen::<Tree>(r#"{"children":[{"children":[],"leaf":@}],"leaf":null}"#);
}

#[test]
fn in_variants() {
    #[derive(Debug, Serialize, Deserialize)]
    enum Reply {
        Unit,
        Newtype(Receipt),
        Tuple(u8, Receipt),
        Holder { receipt: Receipt },
        Struct { id: u8, refunded: Option<u8> },
    }
    assert_seen::<Vec<Reply>>(r#"["Unit",{"Newtype":@}]"#);
    assert_seen::<Reply>(r#"{"Tuple":[1,@]}"#);
    assert_seen::<Reply>(r#"{"Holder":{"receipt":@}}"#);
    assert_seen::<Reply>(r#"{"Struct":@}"#);
    assert_seen::<Result<u8, Receipt>>(r#"{"Err":@}"#);
}

#[test]
fn in_maps_with_any_key() {
    #[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
    struct Account(u64);
    #[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
    enum Currency {
        Euro,
    }
    assert_seen::<HashMap<String, Receipt>>(r#"{"a":@}"#);
    assert_seen::<HashMap<char, Receipt>>(r#"{"a":@}"#);
    assert_seen::<HashMap<i8, Receipt>>(r#"{"-1":@}"#);
    assert_seen::<HashMap<u128, Receipt>>(&format!(r#"{{"{}":@}}"#, u128::MAX));
    assert_seen::<HashMap<bool, Receipt>>(r#"{"true":@}"#);
    assert_seen::<HashMap<Account, Receipt>>(r#"{"7":@}"#);
    assert_seen::<HashMap<Currency, Receipt>>(r#"{"Euro":@}"#);
    assert_seen::<HashMap<Option<u8>, Receipt>>(r#"{"1":@}"#);
    assert_seen::<HashMap<Ipv4Addr, Receipt>>(r#"{"127.0.0.1":@}"#);
    assert_seen::<BTreeMap<u8, BTreeMap<u8, Receipt>>>(r#"{"1":{},"2":{"3":@}}"#);
}

#[test]
fn between_members_of_any_type() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Between<T> {
        before: T,
        receipt: Receipt,
        after: T,
    }
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Rate { rate: f64 },
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Unit;

    #[track_caller]
    fn check<T: Serialize + DeserializeOwned + Debug>(member: &str) {
        assert_seen::<Between<T>>(&format!(r#"{{"before":{member},"receipt":@,"after":{member}}}"#));
    }
    check::<u128>(&u128::MAX.to_string());
    check::<i128>(&i128::MIN.to_string());
    check::<(i8, i16, i32, i64, u8, u16, u32, u64)>("[-1,-2,-3,-4,1,2,3,18446744073709551615]");
    check::<(f32, f64, f64)>("[0.1,0.30000000000000004,5e-324]");
    check::<((), Unit, char, bool, String)>(r#"[null,null,"a",false,"\n\""]"#);
    check::<std::ffi::CString>("[97,98]");
    check::<std::time::Duration>(r#"{"secs":1,"nanos":2}"#);
    check::<Value>(r#"{"a":[1,-1,0.5,null,{"id":1,"refund":9}]}"#);
    check::<Box<RawValue>>(r#"{"b": 1e999, "a": 1.50}"#);
    check::<Tagged>(r#"{"type":"Rate","rate":1.1}"#);
}

#[test]
fn in_a_value_whose_text_cannot_be_borrowed_from_the_json() {
    #[derive(Debug, Serialize)]
    struct City(String);
    impl<'de> Deserialize<'de> for City {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            <&str>::deserialize(deserializer).map(|name| Self(name.to_owned()))
        }
    }
    let read = |receipt| read::<(City, HashMap<u8, Receipt>)>(&format!(r#"["Z\u00fcrich",{{"1":{receipt}}}]"#));
    assert_eq!(read(NEW).unwrap().0.0, "Z\u{fc}rich");
    assert!(read(OLD).is_none());
}

#[test]
fn whatever_the_default_and_the_old_value() {
    #[derive(Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Totals {
        cents: i64,
        items: Vec<u8>,
    }
    for old in ["0", "false", r#""""#, "[]", "{}", "1e999"] {
        assert_refused::<Totals>(&format!(r#"{{"amount":{old},"items":[]}}"#));
    }
    assert_refused::<Totals>(r#"{"a":1,"b":[2]}"#);
}

#[test]
fn after_a_rename_by_an_attribute() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Camel {
        refunded_cents: Option<u8>,
        #[serde(rename = "geb\u{fc}hr")]
        fee: Option<u8>,
    }
    assert_replayed::<Camel>(r#"{"refundedCents":9,"geb\u00fchr":1,"removed":1}"#);
    assert_refused::<Camel>(r#"{"refunded_cents":9,"geb\u00fchr":1}"#);
    assert_refused::<Camel>(r#"{"refundedCents":9,"fee":1}"#);
}

#[test]
fn beside_a_tag_an_alias_and_an_omitted_field() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Busy {
        #[serde(alias = "number")]
        id: u8,
        #[serde(alias = "text", skip_serializing_if = "Option::is_none")]
        note: Option<u8>,
        #[serde(default, skip_serializing)]
        _legacy: u8,
        refunded: Option<u8>,
    }
    for members in [r#""id":1"#, r#""number":1"#, r#""number":1,"text":2"#, r#""id":1,"_legacy":2"#] {
        assert_refused::<Vec<Busy>>(&format!(r#"[{{"type":"Busy",{members},"refund":9}},{{"id":1,"refunded":9}}]"#));
    }
}

/// The first of each pair omits `refunded` from its own JSON, which must not excuse the second.
#[test]
fn beside_a_struct_or_variant_with_the_same_name_and_fields() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(rename = "Receipt")]
    struct Namesake {
        id: u8,
        #[serde(skip_serializing_if = "Option::is_none")]
        refunded: Option<u8>,
    }
    #[derive(Debug, Serialize, Deserialize)]
    enum Reply {
        Sparse {
            id: u8,
            #[serde(skip_serializing_if = "Option::is_none")]
            refunded: Option<u8>,
        },
        Full {
            id: u8,
            refunded: Option<u8>,
        },
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Generic<T: Default + PartialEq> {
        id: u8,
        #[serde(default, skip_serializing_if = "is_empty")]
        refunded: T,
    }
    fn is_empty<T>(_: &T) -> bool {
        size_of::<T>() == 0
    }
    assert_seen::<(Namesake, Receipt)>(r#"[{"id":1},@]"#);
    assert_seen::<Vec<Reply>>(r#"[{"Sparse":{"id":1}},{"Full":@}]"#);
    assert_seen::<(Generic<()>, Generic<u8>)>(r#"[{"id":1},@]"#);
}

#[test]
fn in_a_struct_that_its_parent_then_omits() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Parent {
        #[serde(skip_serializing_if = "has_no_refund")]
        receipt: Receipt,
    }
    fn has_no_refund(receipt: &Receipt) -> bool {
        receipt.refunded.is_none()
    }
    assert_seen::<Parent>(r#"{"receipt":@}"#);
}

#[test]
fn in_a_struct_that_is_deserialized_by_hand() {
    #[derive(Debug, Serialize)]
    struct ByHand {
        id: u8,
        refunded: Option<u8>,
    }
    struct Fields;
    impl<'de> Visitor<'de> for Fields {
        type Value = ByHand;

        fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            formatter.write_str("a receipt")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<ByHand, A::Error> {
            let (mut id, mut refunded) = (None, None);
            while let Some(name) = map.next_key::<&str>()? {
                match name {
                    "id" => id = map.next_value()?,
                    "refunded" => refunded = map.next_value()?,
                    _ => _ = map.next_value::<IgnoredAny>()?,
                }
            }
            Ok(ByHand { id: id.ok_or_else(|| A::Error::missing_field("id"))?, refunded })
        }
    }
    impl<'de> Deserialize<'de> for ByHand {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            deserializer.deserialize_struct("ByHand", &["id", "refunded"], Fields)
        }
    }
    assert_seen::<ByHand>("@");
}
