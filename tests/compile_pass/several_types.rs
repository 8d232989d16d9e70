//! One definition that serves several kinds of message logs one warning. Other generic handlers log none.

use std::io;
use std::sync::{Arc, Mutex};

use idempotent_runtime::{KeyPart, Outcome, idempotent};
use sqlx::{SqlitePool, SqliteTransaction};
use tracing::Level;
use tracing::instrument::WithSubscriber as _;

trait Event {
    fn id(&self) -> u64;

    fn kind(&self) -> &'static str {
        std::any::type_name::<Self>()
    }
}

struct Order(u64);
struct Refund(u64);

impl Event for Order {
    fn id(&self) -> u64 {
        self.0
    }
}

impl Event for Refund {
    fn id(&self) -> u64 {
        self.0
    }
}

impl<E: Event> Event for Arc<E> {
    fn id(&self) -> u64 {
        E::id(self)
    }
}

#[idempotent(key = "{event.id()}")]
async fn apply<E: Event>(_tx: &mut SqliteTransaction<'_>, event: &E) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{event.id()}", batch(name = "apply_in_batch", over = "event"))]
async fn apply_one(_tx: &mut SqliteTransaction<'_>, event: &impl Event) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{event.id()}:{part}", each = "event in _events")]
async fn apply_each<Item: Event>(_tx: &mut SqliteTransaction<'_>, _events: Vec<Item>, part: u8) -> sqlx::Result<()> {
    Ok(())
}

trait Projection {
    const NAME: &str;

    fn name(&self) -> &str {
        Self::NAME
    }

    #[idempotent(key = "{id}")]
    async fn project(&self, _tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
        Ok(())
    }

    #[idempotent(key = "{id}")]
    async fn project_statically(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<&'static str> {
        Ok(Self::NAME)
    }

    #[idempotent(key = "{id}", sender = "{self.name()}")]
    async fn project_by_name(&self, _tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
        Ok(())
    }
}

struct Totals;
struct Search;

impl Projection for Totals {
    const NAME: &str = "totals";
}

impl Projection for Search {
    const NAME: &str = "search";
}

#[idempotent(key = "{event.id()}", sender = "{event.kind()}")]
async fn kind_in_sender<E: Event>(_tx: &mut SqliteTransaction<'_>, event: &E) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{event.kind()}:{event.id()}")]
async fn kind_in_key<E: Event>(_tx: &mut SqliteTransaction<'_>, event: &E) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{event.id()}")]
async fn any_pointer(_tx: &mut SqliteTransaction<'_>, event: impl Event) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}")]
async fn any_text(_tx: &mut SqliteTransaction<'_>, id: impl KeyPart) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{order.0}")]
async fn any_client<C>(_tx: &mut SqliteTransaction<'_>, order: &Order, _client: C) -> sqlx::Result<()> {
    Ok(())
}

struct Service<C>(C);

impl<C> Service<C> {
    #[idempotent(key = "{order.0}")]
    async fn serve(&self, _tx: &mut SqliteTransaction<'_>, order: &Order) -> sqlx::Result<()> {
        Ok(())
    }
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the warnings that `deliveries` logs.
async fn warnings(deliveries: impl AsyncFnOnce(&SqlitePool) -> sqlx::Result<()>) -> Vec<String> {
    let pool = super::migrated_pool().await;
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_max_level(Level::WARN).with_writer(move || writer.clone());
    deliveries(&pool).with_subscriber(subscriber.finish()).await.unwrap();
    let text = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    text.lines().map(str::to_owned).collect()
}

#[tokio::test]
async fn each_handler_that_mixes_types_logs_one_warning() {
    let lines = warnings(async |pool| {
        for id in 1..=3 {
            apply(pool, &Order(id)).await?;
            assert_eq!(apply(pool, &Refund(id)).await?, Outcome::Duplicate);
        }
        // These ids have not collided yet.
        apply_one(pool, &Order(1)).await?;
        let _ = apply_in_batch(pool, &[Refund(2)]).await?;
        apply_each(pool, vec![Order(1)], 1).await?;
        apply_each(pool, vec![Refund(1)], 1).await?;
        Totals.project(pool, 1).await?;
        Search.project(pool, 1).await?;
        Totals::project_statically(pool, 1).await?;
        Search::project_statically(pool, 1).await.map(drop)
    })
    .await;

    let expected = [
        ["tests.apply", "::Order", "::Refund"],
        ["tests.apply_one", "::Order", "::Refund"],
        ["tests.apply_each", "::Order", "::Refund"],
        ["tests.project", "::Totals", "::Search"],
        ["tests.project_statically", "::Totals", "::Search"],
    ];
    assert_eq!(lines.len(), expected.len(), "{lines:#?}");
    for (line, texts) in lines.iter().zip(expected) {
        assert!(line.contains("`sender`") && texts.iter().all(|text| line.contains(text)), "{line}");
    }
}

#[tokio::test]
async fn handlers_that_keep_types_apart_log_nothing() {
    let lines = warnings(async |pool| {
        kind_in_sender(pool, &Order(1)).await?;
        assert!(kind_in_sender(pool, &Refund(1)).await?.is_processed());
        kind_in_key(pool, &Order(1)).await?;
        assert!(kind_in_key(pool, &Refund(1)).await?.is_processed());
        Totals.project_by_name(pool, 1).await?;
        assert!(Search.project_by_name(pool, 1).await?.is_processed());
        any_pointer(pool, Order(1)).await?;
        any_pointer(pool, Arc::new(Order(2))).await?;
        any_text(pool, "a").await?;
        any_text(pool, "b".to_owned()).await?;
        any_client(pool, &Order(1), Totals).await?;
        any_client(pool, &Order(2), Search).await?;
        Service(Totals).serve(pool, &Order(1)).await?;
        Service(Search).serve(pool, &Order(2)).await.map(drop)
    })
    .await;
    assert_eq!(lines, [""; 0]);
}
