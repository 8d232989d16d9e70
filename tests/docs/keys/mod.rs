//! The recipes of the keys page.

mod offset_keys;
mod stripe;

use std::assert_matches;
use std::time::UNIX_EPOCH;

use idempotent_runtime::{Claim, Error, Outcome, Template, deliver, purge, testing};
use serde_json::json;

use crate::harness::fixture::{Fixture, code_spans, page, section};

include_page!("keys");

#[idempotent(key = r#"{event["id"].to_string()}"#)]
async fn keyed_by_json_text(_tx: &mut PgTransaction<'_>, event: &Value) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", sender = r#"{event["tenant"].to_string()}"#)]
async fn sent_by_json_text(_tx: &mut PgTransaction<'_>, id: &str, event: &Value) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", sender = r#"{event["tenant"]}"#)]
async fn sent_by_json(_tx: &mut PgTransaction<'_>, id: &str, event: &Value) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn a_json_sender_must_be_a_string_or_an_integer() {
    let pool = sqlx::PgPool::connect_lazy(&format!("postgres://app@127.0.0.1:{}/app", servers::free_port())).unwrap();
    for tenant in [json!(null), json!(""), json!(true), json!(1.5), json!({ "id": 1 })] {
        let error = sent_by_json(&pool, "evt_1", &json!({ "tenant": tenant })).await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{tenant}: {error}");
    }
}

#[tokio::test]
async fn to_string_hides_a_missing_id_only_outside_the_template() {
    let pool = sqlx::PgPool::connect_lazy(&format!("postgres://app@127.0.0.1:{}/app", servers::free_port())).unwrap();
    for event in [json!({}), json!({ "id": null }), json!({ "id": "" })] {
        let error = keyed_by_json_text(&pool, &event).await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
    }
    for event in [json!({}), json!({ "tenant": null }), json!({ "tenant": "" })] {
        let error = sent_by_json_text(&pool, "evt_1", &event).await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
    }
    Claim::new("converted", json!({})["id"].to_string()).expect("the text `null` is a valid key");
}

#[tokio::test]
async fn an_untyped_event_has_one_effect() {
    let db = Fixture::new().await;
    let mut event = json!({ "id": "evt_1", "time": UNIX_EPOCH.elapsed().unwrap().as_secs(), "data": { "cents": 500 } });
    assert_eq!(credit_payment(&db.app, &event).await.unwrap(), Outcome::Processed(()));
    assert_eq!(credit_payment(&db.app, &event).await.unwrap(), Outcome::Duplicate);

    event["id"] = json!("evt_2");
    event["time"] = json!("2020-01-01T00:00:00.000Z");
    let error = credit_payment(&db.app, &event).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::Expired { .. }), "{error}");

    let error = credit_payment(&db.app, &json!({})).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
    assert_eq!(db.count("payments").await, 1);
}

#[idempotent(key = "{id}", sender = "{account}")]
async fn payment_succeeded(tx: &mut PgTransaction<'_>, id: &str, account: &str) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO payments (cents) VALUES (500)").execute(&mut **tx).await.map(drop)
}

#[tokio::test]
async fn events_with_and_without_an_account_each_have_one_effect() {
    let db = Fixture::new().await;
    for account in [None, Some("acct_1"), Some("acct_2")] {
        for expected in [Outcome::Processed(()), Outcome::Duplicate] {
            assert_eq!(payment_succeeded(&db.app, "evt_1", account.unwrap_or("stripe")).await.unwrap(), expected);
        }
    }
    assert_eq!(db.count("payments").await, 3);
}

/// A calendar entry, or with a date, one occurrence of it.
struct Entry {
    uid: &'static str,
    date: Option<String>,
}

impl Entry {
    fn date_or_series(&self) -> &str {
        self.date.as_deref().unwrap_or("series")
    }
}

/// This is the mistake that the rule is about.
#[idempotent(
    sequence(entity = "{entry.uid}/{entry.date.as_deref().unwrap_or_default()}", number = "version"),
    allow(default_in_key)
)]
async fn with_blank_default(_tx: &mut PgTransaction<'_>, entry: &Entry, version: i64) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(sequence(entity = "{entry.uid}/{entry.date_or_series()}", number = "version"))]
async fn with_fixed_name(_tx: &mut PgTransaction<'_>, entry: &Entry, version: i64) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn a_blank_default_fails_and_a_fixed_name_replaces_it_without_repeating_a_message() {
    let db = Fixture::new().await;
    let (series, occurrence) = (Entry { uid: "a", date: None }, Entry { uid: "a", date: Some("1/2".to_owned()) });
    assert!(with_blank_default(&db.app, &occurrence, 1).await.unwrap().is_processed());
    let error = with_blank_default(&db.app, &series, 1).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");

    // The second handler stands for the next version of the first.
    db.execute("UPDATE processed_messages_positions SET consumer = 'tests-docs.with_fixed_name'").await;
    for (entry, expected) in [(&occurrence, "stale"), (&series, "processed"), (&series, "stale")] {
        assert_eq!(with_fixed_name(&db.app, entry, 1).await.unwrap().as_str(), expected);
    }
}

/// A deployed handler keeps its default.
#[idempotent(consumer = "parcels", key = "{order}/{part.unwrap_or_default()}", allow(default_in_key))]
async fn with_numeric_default(_tx: &mut PgTransaction<'_>, order: &str, part: Option<u8>) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn a_numeric_default_works_and_replacing_it_repeats_a_message() {
    let db = Fixture::new().await;
    for expected in [Outcome::Processed(()), Outcome::Duplicate] {
        assert_eq!(with_numeric_default(&db.app, "a", None).await.unwrap(), expected);
    }
    for (default, expected) in [("0", Outcome::Duplicate), ("whole", Outcome::Processed(()))] {
        let claim = Claim::new("parcels", Template::new("{order}/{part}", &[&"a", &default]).unwrap()).unwrap();
        assert_eq!(deliver(&db.app, &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap(), expected);
    }
}

#[derive(Clone, idempotent_runtime::KeyPart)]
struct OrderId(u64);

impl OrderId {
    fn into_inner(self) -> u64 {
        self.0
    }
}

struct Order {
    id: OrderId,
    shop: Option<String>,
}

#[idempotent(key = "{order.id}", sender = "{order.shop.as_deref().unwrap_or_default()}")]
async fn keyed_by_own_type(_tx: &mut PgTransaction<'_>, order: &Order) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{order.id.clone().into_inner()}")]
async fn keyed_by_clone(_tx: &mut PgTransaction<'_>, order: &Order) -> sqlx::Result<()> {
    Ok(())
}

/// The advice on templates in the attribute's reference.
#[tokio::test]
async fn a_template_reads_a_derived_id_a_borrowed_option_and_a_clone() {
    let db = Fixture::new().await;
    keyed_by_own_type(&db.app, &Order { id: OrderId(7), shop: Some("eu".to_owned()) }).await.unwrap();
    assert_eq!(db.count("processed_messages WHERE sender = 'eu' AND key = '7'").await, 1);

    let error = keyed_by_own_type(&db.app, &Order { id: OrderId(7), shop: None }).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");

    keyed_by_clone(&db.app, &Order { id: OrderId(8), shop: None }).await.unwrap();
    assert_eq!(db.count("processed_messages WHERE key = '8'").await, 1);
}

#[idempotent(key = "{pair}")]
async fn keyed_by_pair(_tx: &mut PgTransaction<'_>, pair: (&str, i32)) -> sqlx::Result<()> {
    Ok(())
}

/// The example in the documentation of `KeyPart`.
#[tokio::test]
async fn a_tuple_in_a_placeholder_is_escaped_twice() {
    let db = Fixture::new().await;
    keyed_by_pair(&db.app, ("a b", 1)).await.unwrap();
    assert_eq!(db.count("processed_messages WHERE key = 'a%2520b:1'").await, 1);

    let claim = Claim::new("direct", ("a b", 1)).unwrap();
    deliver(&db.app, &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
    assert_eq!(db.count("processed_messages WHERE key = 'a%20b:1'").await, 1);
}

#[tokio::test]
async fn keys_are_stored_as_the_table_says() {
    let db = Fixture::new().await;
    for (claim, stored_form) in [
        (Claim::new("text", "caf\u{e9} 1"), "caf%C3%A9%201"),
        (Claim::new("punctuation", Template::new("order:{id}", &[&"a:b-c"]).unwrap()), "order:a%3Ab-c"),
        (Claim::new("bytes", b"ab"), "6162"),
    ] {
        deliver(&db.app, &claim.unwrap(), async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
        assert!(testing::stored(&db.app).await.unwrap().contains(&format!(" key={stored_form}\n")), "{stored_form}");
        assert!(page("keys").contains(&format!("| `{stored_form}` |")), "{stored_form}");
    }
}

#[idempotent(key = "{item}", retention = "7d")]
async fn announce(_tx: &mut PgTransaction<'_>, item: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{item}")]
async fn announce_once(_tx: &mut PgTransaction<'_>, item: &str) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn an_item_that_a_poller_sees_daily_runs_again_unless_the_handler_states_no_retention() {
    let db = Fixture::new().await;
    let (mut with_a_week, mut without_retention) = (Vec::new(), Vec::new());
    for day in 0..16 {
        purge(&db.app).await.unwrap();
        with_a_week.extend(announce(&db.app, "item").await.unwrap().is_processed().then_some(day));
        without_retention.extend(announce_once(&db.app, "item").await.unwrap().is_processed().then_some(day));
        db.execute("UPDATE processed_messages SET expires_at = expires_at - interval '24 hours 1 minute'").await;
    }
    assert_eq!((with_a_week, without_retention), (vec![0, 7, 14], vec![0]));
}

#[idempotent(key = "invoice:{month}:{customer}")]
async fn invoice_month(_tx: &mut PgTransaction<'_>, month: &str, customer: i64) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn a_monthly_job_that_is_rerun_years_later_is_a_duplicate() {
    let options = r#"key = "invoice:{month}:{customer}""#;
    for (name, heading) in [("keys", "Choose a key"), ("transports", "Job queues")] {
        assert!(code_spans(section(&page(name), heading)).any(|code| code == options), "{name}");
    }

    let db = Fixture::new().await;
    assert!(invoice_month(&db.app, "2026-11", 7).await.unwrap().is_processed());
    db.purge_after_days(36_499).await;
    assert!(invoice_month(&db.app, "2026-11", 7).await.unwrap().is_duplicate());
}

#[idempotent(key = "{order.id}:{order.version}")]
async fn publish_version(_tx: &mut PgTransaction<'_>, order: &Version) -> sqlx::Result<()> {
    Ok(())
}

struct Version {
    id: i64,
    version: i64,
}

#[tokio::test]
async fn a_version_that_arrives_again_years_later_is_a_duplicate() {
    let options = r#"key = "{order.id}:{order.version}""#;
    assert!(code_spans(section(&page("keys"), "Choose a key")).any(|code| code == options));

    let db = Fixture::new().await;
    let order = Version { id: 7, version: 2 };
    assert!(publish_version(&db.app, &order).await.unwrap().is_processed());
    db.purge_after_days(36_499).await;
    assert!(publish_version(&db.app, &order).await.unwrap().is_duplicate());
}
