//! Which values are stored for replay. These checks run in both builds, and `sender` keeps their rows apart.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt::Debug;
use std::sync::atomic::{AtomicU32, Ordering};

use idempotent_runtime::{Claim, replay};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};
use sqlx::SqlitePool;

pub(crate) async fn check(pool: &SqlitePool, sender: &str) {
    let client = Client { pool, sender };
    flattened_keys(&client).await;
    untagged_variants(&client).await;
    sets_and_maps(&client).await;
    fields_that_are_not_read(&client).await;
    fields_that_change_when_read(&client).await;
    losses_that_stay_unseen(&client).await;
}

struct Client<'a> {
    pool: &'a SqlitePool,
    sender: &'a str,
}

impl Client<'_> {
    /// Sends a new request whose answer is `value`, and returns what its repeat gets.
    async fn repeat<T: Serialize + DeserializeOwned>(&self, value: T) -> Option<T> {
        static NEXT_KEY: AtomicU32 = AtomicU32::new(0);
        let claim = Claim::new("values", NEXT_KEY.fetch_add(1, Ordering::Relaxed)).unwrap().sender(self.sender);
        let send = async |answer: sqlx::Result<T>| replay(self.pool, &claim, async |_| answer).await.unwrap();
        assert!(send(Ok(value)).await.is_processed());
        send(Err(sqlx::Error::RowNotFound)).await.value()
    }

    async fn assert_replayed<T: Serialize + DeserializeOwned + Clone + Debug + PartialEq>(&self, value: T) {
        assert_eq!(self.repeat(value.clone()).await, Some(value));
    }

    async fn assert_withheld<T: Serialize + DeserializeOwned + Debug + PartialEq>(&self, value: T) {
        assert_eq!(self.repeat(value).await, None);
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Payment<T> {
    #[serde(rename = "\"\u{e9}tat\"")]
    status: T,
    #[serde(flatten)]
    metadata: HashMap<String, Value>,
}

const STATUS: &str = "\"\u{e9}tat\"";

fn payment<T>(status: T, key: &str, value: &Value) -> Payment<T> {
    let others = (0..8).map(|number| (number.to_string(), json!(0.5)));
    Payment { status, metadata: others.chain([(key.to_owned(), value.clone())]).collect() }
}

async fn flattened_keys(client: &Client<'_>) {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Declined(Payment<u8>),
        Paid(Payment<u8>),
    }
    let values = [Value::Null, json!(true), json!(-1), json!(0.5), json!(""), json!("a"), json!([]), json!({"a": 1})];
    for value in &values {
        for status in &values {
            client.assert_replayed(payment(status.clone(), "note", value)).await;
            let twice = payment(status.clone(), STATUS, value);
            if status == value {
                assert_eq!(client.repeat(twice.clone()).await.map(|copy| json!(copy)), Some(json!(twice)));
            } else {
                client.assert_withheld(twice).await;
            }
        }
        // The key holds another type than the field, so the JSON cannot be read back at all.
        client.assert_withheld(payment(1_u8, STATUS, value)).await;
    }
    client.assert_withheld(Tagged::Declined(payment(1, "type", &json!("Paid")))).await;
    client.assert_withheld(vec![Tagged::Paid(payment(1, STATUS, &json!(2)))]).await;
}

/// `Pending` also fits the JSON of `Paid`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
enum Reply<T> {
    Pending { id: u8 },
    Paid { id: u8, receipt: T },
    Imported { batch: u8, receipt: Option<T> },
}

async fn untagged_variants(client: &Client<'_>) {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Links {
        #[serde(skip_deserializing)]
        receipt: u8,
    }
    let (pending, paid) = (|| Reply::Pending { id: 1 }, || Reply::Paid { id: 1, receipt: 0 });
    let imported = |receipt| Reply::Imported { batch: 1, receipt };
    client.assert_replayed(vec![pending(), imported(None), imported(Some(2))]).await;
    client.assert_withheld(Reply::Paid { id: 1, receipt: 0.5 }).await;
    client.assert_withheld(Ok::<_, ()>(BTreeMap::from([('\u{e9}', Some(paid()))]))).await;
    // Another item has a member with the lost one's name.
    client.assert_withheld(vec![imported(None), paid()]).await;
    client.assert_withheld(vec![imported(Some(2)), paid()]).await;
    // The copy has one item fewer.
    client.assert_withheld(BTreeSet::from([pending(), paid()])).await;
    // `serde_ignored` rejects such a key.
    client.assert_withheld(BTreeMap::from([(Some(1), paid())])).await;
    // Another struct ignores the lost member's name.
    client.assert_withheld((BTreeMap::from([(1, Links { receipt: 0 })]), paid())).await;
}

async fn sets_and_maps(client: &Client<'_>) {
    #[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Item {
        id: u8,
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<u8>,
    }
    let item = |id| Item { id, note: (id % 2 == 0).then_some(id) };
    client.assert_replayed((0..50).map(item).collect::<HashSet<_>>()).await;
    client.assert_replayed((0..50).map(|id| (format!("\u{e9}\n{id}"), item(id))).collect::<HashMap<_, _>>()).await;
    client.assert_replayed((0..50).map(|id| (Some(id), item(id))).collect::<HashMap<_, _>>()).await;
}

async fn fields_that_are_not_read(client: &Client<'_>) {
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Session {
        #[serde(skip)]
        secret: u8,
        #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
        url: Option<u8>,
        #[serde(skip_deserializing)]
        hints: BTreeMap<u8, u8>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Open {
            #[serde(skip_deserializing)]
            session: Option<Session>,
        },
    }
    let session = || Session { secret: 1, url: Some(2), hints: BTreeMap::from([(3, 4)]) };
    assert_eq!(client.repeat(session()).await, Some(Session::default()));
    assert_eq!(client.repeat(Tagged::Open { session: Some(session()) }).await, Some(Tagged::Open { session: None }));
}

async fn fields_that_change_when_read(client: &Client<'_>) {
    #[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    #[serde(from = "String")]
    struct Header(String);
    impl From<String> for Header {
        fn from(name: String) -> Self {
            Self(name.to_lowercase())
        }
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Card {
        #[serde(serialize_with = "last_four_digits")]
        number: String,
    }
    /// Panics for a card that was read back.
    fn last_four_digits<S: Serializer>(number: &str, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&number[12..])
    }
    let headers = |name: &str| BTreeMap::from([(Header(name.to_owned()), 1)]);
    assert_eq!(client.repeat(headers("ETag")).await, Some(headers("etag")));
    let card = |number: &str| Card { number: number.to_owned() };
    assert_eq!(client.repeat(card("4242424242421234")).await, Some(card("1234")));
}

/// The guide lists these as limits.
async fn losses_that_stay_unseen(client: &Client<'_>) {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Omitted {
        #[serde(skip_serializing_if = "Option::is_none")]
        coupon: Option<u8>,
        #[serde(flatten)]
        metadata: BTreeMap<String, u8>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Order {
        id: u8,
        #[serde(flatten)]
        customer: Customer,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Customer {
        #[serde(default)]
        id: u8,
    }
    for receipt in [Value::Null, json!(""), json!([]), json!({})] {
        assert_eq!(client.repeat(Reply::Paid { id: 1, receipt }).await, Some(Reply::Pending { id: 1 }));
    }
    let omitted = Omitted { coupon: None, metadata: BTreeMap::from([("coupon".to_owned(), 9)]) };
    assert_eq!(client.repeat(omitted).await, Some(Omitted { coupon: Some(9), metadata: BTreeMap::new() }));
    let order = |id, customer| Order { id, customer: Customer { id: customer } };
    assert_eq!(client.repeat(order(1, 2)).await, Some(order(2, 0)));
}
