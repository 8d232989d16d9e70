//! A bank's settings and connections.

use std::env;
use std::time::Duration;

use anyhow::Context as _;
use async_nats::jetstream;
use async_nats::jetstream::stream::{self, RetentionPolicy, Stream};
use consumer_support::{load_timeout, repairs, with_database_timeout, with_timeout};
use graphile_worker::WorkerContext;
use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;

pub(crate) const BANKS: [&str; 2] = ["north", "south"];

#[derive(Clone, Debug)]
pub(crate) struct Bank {
    pub(crate) name: String,
    pub(crate) max_attempts: i16,
    pub(crate) pool: PgPool,
    jetstream: jetstream::Context,
}

impl Bank {
    /// Connects to the database and to NATS, and creates the tables.
    pub(crate) async fn from_env() -> anyhow::Result<Self> {
        let name = env::var("BANK").ok().filter(|name| BANKS.contains(&name.as_str()));
        let name = name.context("set BANK to north or south")?;
        let database_url =
            env::var("DATABASE_URL").context("set DATABASE_URL, as in postgres://user:password@localhost/north")?;
        let nats_url = env::var("NATS_URL").context("set NATS_URL, as in nats://localhost:4222")?;
        let max_attempts = job_queue::max_attempts()?;
        load_timeout()?;

        let options = PgPoolOptions::new().max_connections(20).acquire_timeout(Duration::from_secs(8));
        let pool = options.connect(&database_url).await.context("cannot connect to the database")?;
        idempotent_runtime::migrate(&pool).await?;
        job_queue::migrate(&pool).await?;
        repairs::create_table(&pool).await?;
        with_database_timeout(sqlx::raw_sql(include_str!("schema.sql")).execute(&pool)).await?;

        let client = with_timeout(async_nats::connect(nats_url)).await.context("NATS does not answer")?;
        let jetstream = jetstream::new(client.context("cannot connect to NATS")?);
        Ok(Self { name, max_attempts, pool, jetstream })
    }

    /// Returns the bank that is running a job.
    pub(crate) fn of(context: &WorkerContext) -> &Self {
        context.get_ext().expect("the worker has the bank as an extension")
    }

    /// Returns the stream that both banks share, creating it if necessary.
    pub(crate) async fn stream(&self) -> anyhow::Result<Stream> {
        let config = stream::Config {
            name: "banks".to_owned(),
            subjects: ["north.*", "south.*", "dead.>"].map(str::to_owned).into(),
            retention: RetentionPolicy::WorkQueue,
            ..stream::Config::default()
        };
        Ok(with_timeout(self.jetstream.get_or_create_stream(config)).await??)
    }

    /// Publishes a message, and waits until the stream has stored it.
    pub(crate) async fn publish(&self, subject: String, payload: Vec<u8>) -> anyhow::Result<()> {
        let acknowledgement = with_timeout(self.jetstream.publish(subject, payload.into())).await??;
        with_timeout(acknowledgement.into_future()).await??;
        Ok(())
    }
}
