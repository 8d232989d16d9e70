//! Warnings about the attribute's options.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use idempotent_runtime::{KeyPart, idempotent};
use sqlx::SqliteTransaction;

struct Client;

#[derive(KeyPart)]
struct AccountId(u64);

struct Order {
    id: u64,
    tenant: u64,
    version: i64,
    event: u64,
    part: Option<u64>,
}

type Amounts = Vec<i64>;

/// Defines a handler for each `[options] (parameters) { body }`, with the attribute that comes first.
macro_rules! handlers {
    (#$attribute:tt $($name:ident [$($options:tt)*] ($($parameters:tt)*) { $($body:tt)* })*) => {$(
        #$attribute
        #[allow(unused_variables)]
        #[idempotent($($options)*)]
        async fn $name(_tx: &mut SqliteTransaction<'_>, $($parameters)*) -> sqlx::Result<()> {
            let _ = { $($body)* };
            Ok(())
        }
    )*};
}

handlers! {
    #[expect(deprecated)]

    bare_sender [key = "{key}", sender = "account", replay] (key: &str, account: i64) {}
    doubled_braces [key = "{key}", sender = "{{account}}"] (key: &str, account: &str) {}
    dollar [key = "{key}", sender = "$account"] (key: &str, account: AccountId) {}
    word_in_key [key = "invoice:{month}:customer"] (month: u8, customer: Option<String>) {}
    word_in_entity [sequence(entity = "shop-{id}", number = "version")] (shop: u8, id: u8, version: u8) {}
    word_in_fingerprint [key = "{id}", fingerprint = "{to}/cents"] (id: u8, to: u8, cents: i64) {}
    only_in_fingerprint [key = "{id}", sender = "account", fingerprint = "{account}"] (id: u8, account: u8) {}
    underscore [key = "{id}", sender = "account"] (id: u8, _account: u8) {}
    raw_name [key = "{id}:type"] (id: u8, r#type: &str) {}
    generic_part [key = "{id}", sender = "account"] (id: u8, account: impl KeyPart) {}
    in_pattern [key = "{id}", sender = "tenant"] (Order { id, tenant, .. }: &Order) {}
    escaped_field [key = "{order.id}", sender = "{{order.tenant}}"] (order: &Order) {}
    dollar_field [key = "{order.id}:$order.event"] (order: &Order) {}
    with_batch [key = "{id}", sender = "shop", batch(name = "all", over = "id")] (id: u8, shop: u8) {}

    key_is_entity [key = "{order.id}", sequence(entity = "{order.id}", number = "order.version")] (order: &Order) {}
    with_prefix [key = "o:{id.to_string()}", sequence(entity = "{id}", number = "version")] (id: u8, version: u8) {}
    part_of_entity [key = "{b}", sequence(entity = "{a}/{b}", number = "n", ties = "run")] (a: u8, b: u8, n: u8) {}
    rest_in_sender [key = "{a}:{b}", sender = "{a}", sequence(entity = "{b}", number = "n")] (a: u8, b: u8, n: u8) {}

    beside_vec [key = "{id}", each = "id in ids"] (ids: Vec<u8>, cents: Vec<i64>) { drop(cents) }
    beside_slice [key = "{id}", each = "id in ids"] (ids: Vec<u8>, cents: &[i64]) { cents[0] }
    beside_array [key = "{id}", each = "id in ids"] (ids: Vec<u8>, cents: [i64; 2]) { cents.iter() }
    beside_alias [key = "{id}", each = "id in ids"] (ids: Vec<u8>, cents: &Amounts) { cents.first() }
    beside_arc [key = "{id}", each = "id in ids", join] (ids: Vec<u8>, cents: Arc<[i64]>) { cents[0] }
    beside_deque [key = "{id}", each = "id in ids"] (ids: Vec<u8>, mut cents: VecDeque<i64>) { cents.pop_front() }
    beside_option [key = "{id}", each = "id in ids"] (ids: Vec<u8>, bodies: Option<&[Vec<u8>]>) { bodies.unwrap() }

    fingerprint_is_key [key = "{order.id}", fingerprint = "{order.id}"] (order: &Order) {}
    fingerprint_is_identity [key = "{a}:{b}", sender = "{c}", fingerprint = "v2/{c}/{a}"] (a: u8, b: u8, c: u8) {}

    default_key [key = "{order.part.unwrap_or_default()}"] (order: &Order) {}
    default_text [key = "{id.unwrap_or_default().to_string()}"] (id: Option<u8>) {}
    default_entity [sequence(entity = "{id.unwrap_or_default()}", number = "n")] (id: Option<u8>, n: u8) {}
}

handlers! {
    #[forbid(deprecated)]

    names_a_client [key = "{id}", sender = "stripe"] (id: u8, stripe: &Client) {}
    names_the_message [key = "order.created:{order.id}"] (order: &Order) {}
    labels_a_placeholder [key = "order:{order}"] (order: u64) {}
    used_in_sender [key = "account:{id}", sender = "{account}"] (id: u8, account: u8) {}
    part_of_a_word [key = "accounts:{id}", sender = "account_id"] (id: u8, account: u8) {}
    absent_parameter [key = "{id}", sender = "account"] (id: u8, #[cfg(false)] account: u8) {}
    absent_field [key = "{id}", sender = "account"] (Order { id, #[cfg(false)] account, .. }: Order) {}
    names_the_items [key = "ids:{id}", each = "id in ids"] (ids: Vec<u8>) {}

    event_id [key = "{order.event}", sequence(entity = "{order.id}", number = "order.version")] (order: &Order) {}
    with_version [key = "{id}:{n}", sequence(entity = "{id}", number = "n")] (id: u8, n: u8) {}
    key_is_number [key = "{id}", sequence(entity = "{id}", number = "id")] (id: u8) {}

    beside_bytes [key = "{id}", each = "id in ids"] (ids: Vec<u8>, raw: &[u8], mac: [u8; 4]) { (raw[0], mac[0]) }
    beside_text [key = "{id}", each = "id in ids"] (ids: Vec<u8>, source: String) { drop(source) }
    beside_map [key = "{id}", each = "id in ids"] (ids: Vec<u8>, cents: &HashMap<u8, i64>) { cents[&ids[0]] }
    beside_lookup [key = "{id}", each = "id in ids"] (ids: Vec<i8>, blocked: &[i8]) { blocked.contains(&ids[0]) }
    list_beside_batch [key = "{id}", batch(name = "rated", over = "id")] (id: u8, rates: &[i64]) { rates[0] }

    fingerprint_has_more [key = "{order.id}", fingerprint = "{order.id}/{order.version}"] (order: &Order) {}

    default_sender [key = "{order.id}", sender = "{order.part.unwrap_or_default()}"] (order: &Order) {}
    default_content [key = "{order.id}", fingerprint = "{order.part.unwrap_or_default()}"] (order: &Order) {}
}
