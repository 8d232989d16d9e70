//! The handlers' bodies, which run on the real library, and the payment provider that they call.

use std::collections::{BTreeMap, BTreeSet};

use idempotent_runtime::{Claim, Database, dead_letter, deliver, join, migrate, purge};
use sqlx::sqlite::{SqliteConnectOptions, SqliteSynchronous};
use sqlx::{AssertSqlSafe, Executor, MySqlPool, PgPool, Pool, SqlitePool, Transaction};

use super::command::Command;
use super::message::Message;
use super::program::Role;
use crate::adopting::positions::import;
use crate::runbook::listings::Repair;

pub(super) enum Service {
    Postgres(PgPool),
    MariaDb(MySqlPool),
    Sqlite(SqlitePool),
}

/// Evaluates a future that is generic over the database.
macro_rules! on_pool {
    ($service:expr, |$pool:ident| $future:expr) => {
        match $service {
            Service::Postgres($pool) => Box::pin($future).await,
            Service::MariaDb($pool) => Box::pin($future).await,
            Service::Sqlite($pool) => Box::pin($future).await,
        }
    };
}

/// What the bodies do in one delivery.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Body {
    Works,
    /// The outer body charges nothing, records the refusal, and returns `Ok`.
    Refuses,
    /// This body writes a wrong row.
    Miscalculates(Role),
    /// The outer body returns a dead letter before it has done anything.
    Rejects,
    /// The outer body fails after all the work, with an error that is retried.
    Fails,
    /// The outer body commits its own work, and fails before it calls the inner handler.
    CommitsEarly,
}

pub(super) struct Delivery<'a> {
    pub(super) message: &'a Message,
    /// Orders the deliveries.
    pub(super) tick: i64,
    pub(super) body: Body,
    /// `None` calls the inner handler directly.
    pub(super) outer: Option<Claim>,
    pub(super) inner: Option<Claim>,
    pub(super) purpose: Option<&'static str>,
}

/// A service that charges once for each idempotency key, and remembers a key after a refund.
#[derive(Default)]
pub(super) struct Provider {
    keys: BTreeSet<String>,
    /// The messages that have sent a request.
    pub(super) callers: BTreeSet<usize>,
    /// How many charges each message has, without those that were refunded.
    pub(super) charges: BTreeMap<usize, usize>,
}

impl Provider {
    fn charge(&mut self, key: String, message: &Message) {
        self.callers.insert(message.index);
        if self.keys.insert(key) {
            *self.charges.entry(message.index).or_default() += 1;
        }
    }

    pub(super) fn charges_of(&self, message: &Message) -> usize {
        self.charges.get(&message.index).copied().unwrap_or(0)
    }
}

impl Service {
    pub(super) async fn start(url: &str) -> Self {
        let service = match url.split(':').next() {
            Some("postgres") => Self::Postgres(Pool::connect(url).await.unwrap()),
            Some("mysql") => Self::MariaDb(Pool::connect(url).await.unwrap()),
            _ => {
                let options: SqliteConnectOptions = url.parse().unwrap();
                Self::Sqlite(Pool::connect_with(options.synchronous(SqliteSynchronous::Off)).await.unwrap())
            }
        };
        on_pool!(&service, |pool| migrate(pool)).unwrap();
        service
    }

    pub(super) async fn deliver(&self, delivery: Delivery<'_>, provider: &mut Provider) -> sqlx::Result<()> {
        on_pool!(self, |pool| delivery.run(pool, provider))
    }

    pub(super) async fn import(&self, claims: Vec<Claim>) -> sqlx::Result<()> {
        on_pool!(self, |pool| import(pool, claims))
    }

    pub(super) async fn begin_repair(&self) -> Command {
        match self {
            Self::Postgres(pool) => Command::Postgres(Repair::begin(pool).await),
            Self::MariaDb(pool) => Command::MariaDb(Repair::begin(pool).await),
            Self::Sqlite(pool) => Command::Sqlite(Repair::begin(pool).await),
        }
    }

    pub(super) async fn purge(&self) -> sqlx::Result<()> {
        on_pool!(self, |pool| purge(pool)).map(drop)
    }
}

impl Delivery<'_> {
    async fn run<DB: Database>(&self, pool: &Pool<DB>, provider: &mut Provider) -> sqlx::Result<()>
    where
        for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    {
        let call_inner = async |tx: &mut Transaction<'_, DB>| {
            let Some(claim) = &self.inner else { return Ok(()) };
            Box::pin(join(tx, claim, async |tx| tx.execute(self.insert(Role::Inner)).await.map(drop))).await.map(drop)
        };
        let Some(claim) = &self.outer else {
            let mut tx = pool.begin().await?;
            call_inner(&mut tx).await?;
            return tx.commit().await;
        };

        let outer_body = async |tx: &mut Transaction<'_, DB>| {
            if self.body == Body::Rejects {
                return Err(dead_letter("rejected"));
            }
            if let Some(purpose) = self.purpose
                && self.body != Body::Refuses
            {
                provider.charge(claim.idempotency_key(purpose), self.message);
            }
            tx.execute(self.insert(Role::Outer)).await?;
            if self.body == Body::CommitsEarly {
                tx.execute("COMMIT").await?;
                return Err(sqlx::Error::RowNotFound);
            }
            call_inner(tx).await?;
            if self.body == Body::Fails { Err(sqlx::Error::RowNotFound) } else { Ok(()) }
        };
        deliver(pool, claim, outer_body).await.map(drop)
    }

    fn insert(&self, role: Role) -> AssertSqlSafe<String> {
        let state = match self.body {
            Body::Refuses if role == Role::Outer => "refused",
            Body::Miscalculates(wrong) if wrong == role => "wrong",
            _ => "applied",
        };
        AssertSqlSafe(insert_effect(self.tick, self.message, role, state))
    }
}

pub(super) fn insert_effect(tick: i64, message: &Message, role: Role, state: &str) -> String {
    format!("INSERT INTO effects VALUES ({tick}, {}, '{role:?}', '{state}')", message.index)
}
