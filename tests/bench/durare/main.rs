//! The benchmark's handler as a `durare` workflow with one transactional step. The message's key is the workflow's id.
//!
//! The benchmark builds this program, and starts it with a PostgreSQL URL and a number of workers.

#[path = "../turns.rs"]
mod turns;

use std::env;
use std::ops::Range;
use std::sync::Arc;

use durare::{DurableContext, DurableEngine, PostgresProvider, Tx, WorkflowOptions, params};
use serde::{Deserialize, Serialize};
use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;

use crate::turns::{Deliver, Delivered};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const ACCOUNTS: i32 = 1000;
/// sqlx's default, which the other side uses.
const CONNECTIONS: u32 = 10;

#[derive(Deserialize, Serialize)]
struct Receipt {
    account: i32,
    cents: i64,
}

#[durare::transaction]
async fn add_cent(ctx: &DurableContext, tx: &mut Tx<'_>, account: i32) -> durare::Result<Receipt> {
    // The engine's migrations leave its own schema as the search path of one connection.
    tx.execute("UPDATE public.accounts SET cents = cents + 1 WHERE id = ?", &params![account]).await?;
    Ok(Receipt { account, cents: 1 })
}

#[durare::workflow]
async fn credit(ctx: DurableContext, account: i32) -> durare::Result<Receipt> {
    add_cent(&ctx, account).await
}

struct Worker {
    engine: Arc<DurableEngine>,
    accounts: Range<i32>,
    /// The id of the current message.
    id: String,
    account: i32,
}

impl Deliver for Worker {
    async fn deliver_next(&mut self) -> Result<Delivered> {
        self.id = format!("evt_{:016x}", fastrand::u64(..));
        self.account = fastrand::i32(self.accounts.clone());
        self.redeliver().await?;
        Ok(Delivered { messages: 1, effects: 1 })
    }

    async fn redeliver(&self) -> Result<()> {
        self.engine.start_with(Credit, self.account, WorkflowOptions::with_id(&self.id)).await?.await?;
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let [_, url, count] = &env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: bench-durare URL WORKERS".into());
    };
    let count: u16 = count.parse()?;

    // The engine may keep one more connection for `LISTEN`.
    let pool = PgPoolOptions::new().max_connections(CONNECTIONS + 1).connect(url).await?;
    let provider = PostgresProvider::from_pool_with_schema(pool.clone(), "dbos")?;
    let engine = Arc::new(DurableEngine::new_with_version(Arc::new(provider), "bench").await?);
    sqlx::raw_sql("SET client_min_messages = warning; TRUNCATE dbos.workflow_status CASCADE").execute(&pool).await?;
    engine.launch().await?;

    let connections = CONNECTIONS.min(2 * u32::from(count));
    open_connections(&pool, connections).await?;
    let share = ACCOUNTS / i32::from(count);
    let worker = |index: i32| Worker {
        engine: Arc::clone(&engine),
        accounts: index * share..(index + 1) * share,
        id: String::new(),
        account: 0,
    };
    let mut workers = (0..i32::from(count)).map(worker).collect();
    turns::warm_up(&mut workers, connections).await?;
    turns::serve(workers).await
}

async fn open_connections(pool: &PgPool, count: u32) -> sqlx::Result<()> {
    let mut connections = Vec::new();
    for _ in 0..count {
        connections.push(pool.acquire().await?);
    }
    Ok(())
}
