//! Options that are mistakes, and options that resemble them.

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

/// Defines a handler for each `[options] (parameters) { body }`.
macro_rules! handlers {
    ($($name:ident [$($options:tt)*] ($($parameters:tt)*) { $($body:tt)* })*) => {$(
        #[allow(unused_variables)]
        #[idempotent($($options)*)]
        async fn $name(_tx: &mut SqliteTransaction<'_>, $($parameters)*) -> sqlx::Result<()> {
            let _ = { $($body)* };
            Ok(())
        }
    )*};
}

handlers! {
    bare_sender [key = "{key}", sender = "account", allow(parameter_without_braces)] (key: &str, account: i64) {}
    doubled_braces [key = "{key}", sender = "{{account}}", allow(parameter_without_braces)]
        (key: &str, account: &str) {}
    dollar [key = "{key}", sender = "$account", allow(parameter_without_braces)] (key: &str, account: AccountId) {}
    word_in_key [key = "invoice:{month}:customer", allow(parameter_without_braces)]
        (month: u8, customer: Option<String>) {}
    word_in_entity [sequence(entity = "shop-{id}", number = "version"), allow(parameter_without_braces)]
        (shop: u8, id: u8, version: u8) {}
    word_in_fingerprint [key = "{id}", fingerprint = "{to}/cents", allow(parameter_without_braces)]
        (id: u8, to: u8, cents: i64) {}
    only_in_fingerprint [key = "{id}", sender = "account", fingerprint = "{account}", allow(parameter_without_braces)]
        (id: u8, account: u8) {}
    underscore [key = "{id}", sender = "account", allow(parameter_without_braces)] (id: u8, _account: u8) {}
    raw_name [key = "{id}:type", allow(parameter_without_braces)] (id: u8, r#type: &str) {}
    generic_part [key = "{id}", sender = "account", allow(parameter_without_braces)] (id: u8, account: impl KeyPart) {}
    in_pattern [key = "{id}", sender = "tenant", allow(parameter_without_braces)] (Order { id, tenant, .. }: &Order) {}
    escaped_field [key = "{order.id}", sender = "{{order.tenant}}", allow(parameter_without_braces)] (order: &Order) {}
    dollar_field [key = "{order.id}:$order.event", allow(parameter_without_braces)] (order: &Order) {}
    with_batch [key = "{id}", sender = "shop", batch(name = "all", over = "id"), allow(parameter_without_braces)]
        (id: u8, shop: u8) {}

    replay_alone [key = "{key}", replay, allow(replay_without_sender)] (key: &str) {}
    replay_with_join [key = "{account}:{key}", replay, join, allow(replay_without_sender)] (key: &str, account: i64) {}
    replay_with_empty_sender [key = "{key}", sender = "", replay, allow(replay_without_sender)] (key: &str) {}
    replay_with_sender [key = "{key}", sender = "{account}", replay] (key: &str, account: i64) {}
    replay_with_fixed_sender [key = "{key}", sender = "stripe", replay, allow(replay_without_sender)] (key: &str) {}
    replay_with_fixed_braces [key = "{key}", sender = "{{api}}", replay, allow(replay_without_sender)] (key: &str) {}
    replay_with_prefixed_sender [key = "{key}", sender = "api:{account}", replay] (key: &str, account: i64) {}

    key_is_entity [key = "{order.id}", allow(key_without_version),
        sequence(entity = "{order.id}", number = "order.version", ties = "skip")] (order: &Order) {}
    with_prefix [key = "o:{id.to_string()}", allow(key_without_version),
        sequence(entity = "{id}", number = "version", ties = "skip")] (id: u8, version: u8) {}
    part_of_entity [key = "{b}", sequence(entity = "{a}/{b}", number = "n", ties = "run"), allow(key_without_version)]
        (a: u8, b: u8, n: u8) {}
    rest_in_sender [key = "{a}:{b}", sender = "{a}", allow(key_without_version),
        sequence(entity = "{b}", number = "n", ties = "skip")] (a: u8, b: u8, n: u8) {}

    beside_vec [key = "{id}", each = "id in ids", allow(list_beside_each)]
        (ids: Vec<u8>, cents: Vec<i64>) { drop(cents) }
    beside_slice [key = "{id}", each = "id in ids", allow(list_beside_each)] (ids: Vec<u8>, cents: &[i64]) { cents[0] }
    beside_array [key = "{id}", each = "id in ids", allow(list_beside_each)]
        (ids: Vec<u8>, cents: [i64; 2]) { cents.iter() }
    beside_alias [key = "{id}", each = "id in ids", allow(list_beside_each)]
        (ids: Vec<u8>, cents: &Amounts) { cents.first() }
    beside_arc [key = "{id}", each = "id in ids", join, allow(list_beside_each)]
        (ids: Vec<u8>, cents: Arc<[i64]>) { cents[0] }
    beside_deque [key = "{id}", each = "id in ids", allow(list_beside_each)]
        (ids: Vec<u8>, mut cents: VecDeque<i64>) { cents.pop_front() }
    beside_option [key = "{id}", each = "id in ids", allow(list_beside_each)]
        (ids: Vec<u8>, bodies: Option<&[Vec<u8>]>) { bodies.unwrap() }

    fingerprint_is_key [key = "{order.id}", fingerprint = "{order.id}", allow(fingerprint_of_the_key)]
        (order: &Order) {}
    fingerprint_is_identity [key = "{a}:{b}", sender = "{c}", fingerprint = "v2/{c}/{a}", allow(fingerprint_of_the_key)]
        (a: u8, b: u8, c: u8) {}

    default_key [key = "{order.part.unwrap_or_default()}", allow(default_in_key)] (order: &Order) {}
    default_text [key = "{id.unwrap_or_default().to_string()}", allow(default_in_key)] (id: Option<u8>) {}
    default_entity [sequence(entity = "{id.unwrap_or_default()}", number = "n"), allow(default_in_key)]
        (id: Option<u8>, n: u8) {}
}

handlers! {
    names_a_client [key = "{id}", sender = "stripe"] (id: u8, stripe: &Client) {}
    names_the_message [key = "order.created:{order.id}"] (order: &Order) {}
    labels_a_placeholder [key = "order:{order}"] (order: u64) {}
    used_in_sender [key = "account:{id}", sender = "{account}"] (id: u8, account: u8) {}
    part_of_a_word [key = "accounts:{id}", sender = "account_id"] (id: u8, account: u8) {}
    unbounded_generic [key = "{id}", sender = "account"] (id: u8, account: impl Sized) {}
    absent_parameter [key = "{id}", sender = "account"] (id: u8, #[cfg(false)] account: u8) {}
    absent_field [key = "{id}", sender = "account"] (Order { id, #[cfg(false)] account, .. }: Order) {}
    names_the_items [key = "ids:{id}", each = "id in ids"] (ids: Vec<u8>) {}

    event_id [key = "{order.event}", sequence(entity = "{order.id}", number = "order.version", ties = "skip")]
        (order: &Order) {}
    with_version [key = "{id}:{n}", sequence(entity = "{id}", number = "n", ties = "skip")] (id: u8, n: u8) {}
    key_is_number [key = "{id}", sequence(entity = "{id}", number = "id", ties = "skip")] (id: u8) {}

    beside_bytes [key = "{id}", each = "id in ids"] (ids: Vec<u8>, raw: &[u8], mac: [u8; 4]) { (raw[0], mac[0]) }
    beside_text [key = "{id}", each = "id in ids"] (ids: Vec<u8>, source: String) { drop(source) }
    beside_map [key = "{id}", each = "id in ids"] (ids: Vec<u8>, cents: &HashMap<u8, i64>) { cents[&ids[0]] }
    beside_lookup [key = "{id}", each = "id in ids"] (ids: Vec<i8>, blocked: &[i8]) { blocked.contains(&ids[0]) }
    beside_generic [key = "{id}", each = "id in ids"] (ids: Vec<u8>, rates: impl AsRef<[i64]>) { rates.as_ref()[0] }
    beside_absent [key = "{id}", each = "id in ids"] (ids: Vec<u8>, #[cfg(false)] cents: &[i64]) { stringify!(cents) }
    list_beside_batch [key = "{id}", batch(name = "rated", over = "id")] (id: u8, rates: &[i64]) { rates[0] }

    fingerprint_has_more [key = "{order.id}", fingerprint = "{order.id}/{order.version}"] (order: &Order) {}

    default_sender [key = "{order.id}", sender = "{order.part.unwrap_or_default()}"] (order: &Order) {}
    default_content [key = "{order.id}", fingerprint = "{order.part.unwrap_or_default()}"] (order: &Order) {}
}
