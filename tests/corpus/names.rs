//! The user's own items with names that sqlx also uses, and real nested transactions.

mod own_begin_without_commit {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    struct Stopwatch;
    struct Lap(i64);

    impl Stopwatch {
        #[allow(clippy::unused_self, reason = "the method call is the point")]
        fn begin(&self) -> Lap {
            Lap(0)
        }
    }

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, watch: &Stopwatch) -> sqlx::Result<()> {
        let lap = watch.begin();
        book(tx, lap.0).await
    }

    sends!(|pool: &SqlitePool| handle(pool, 1, &Stopwatch));
}

mod own_async_begin_and_consuming_commit {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    struct Store {
        bucket: String,
    }
    struct Upload {
        path: String,
    }

    impl Store {
        async fn begin(&self) -> std::io::Result<Upload> {
            tokio::task::yield_now().await;
            Ok(Upload { path: self.bucket.clone() })
        }
    }

    impl Upload {
        async fn commit(self) -> std::io::Result<String> {
            tokio::task::yield_now().await;
            Ok(self.path)
        }
    }

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, store: Store) -> sqlx::Result<()> {
        let upload = store.begin().await?;
        note(tx, upload.commit().await?).await?;
        let preview = store.begin().await?;
        note(tx, preview.path).await
    }

    sends!(|pool: &SqlitePool, store: Store| handle(pool, 1, store));
}

mod own_begin_takes_self_or_mut_self {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    struct Wizard {
        step: i64,
    }
    struct Tour {
        step: i64,
    }

    impl Wizard {
        async fn begin(&mut self) -> sqlx::Result<&mut i64> {
            tokio::task::yield_now().await;
            Ok(&mut self.step)
        }
    }

    impl Tour {
        async fn begin(self) -> sqlx::Result<Wizard> {
            tokio::task::yield_now().await;
            Ok(Wizard { step: self.step })
        }
    }

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, tour: Tour) -> sqlx::Result<()> {
        let mut wizard = tour.begin().await?;
        let step = wizard.begin().await?;
        *step += 1;
        book(tx, *step).await
    }

    sends!(|pool: &SqlitePool, tour: Tour| handle(pool, 1, tour));
}

mod own_execute_takes_a_prize_pool {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    struct Prizes {
        cents: i64,
    }
    struct Draw {
        share: i64,
    }
    struct Lottery {
        pool: Prizes,
    }

    impl Draw {
        async fn execute(&self, pool: &Prizes) -> sqlx::Result<i64> {
            tokio::task::yield_now().await;
            Ok(pool.cents / self.share)
        }
    }

    impl Lottery {
        #[idempotent(key = "{id}")]
        async fn pay(&self, tx: &mut SqliteTransaction<'_>, id: u64, draw: Draw) -> sqlx::Result<()> {
            let cents = draw.execute(&self.pool).await?;
            book(tx, cents).await
        }
    }

    sends!(|lottery: &Lottery, pool: &SqlitePool, draw: Draw| lottery.pay(pool, 1, draw));
}

mod own_execute_needs_coercions {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    struct Script(i64);

    impl Script {
        fn execute(&self, pool: &[i64]) -> i64 {
            pool.iter().sum::<i64>() * self.0
        }
        fn fetch(&self, pool: &mut Vec<i64>) {
            pool.push(self.0);
        }
        fn fetch_one(&self, pool: Vec<i64>) -> i64 {
            pool.into_iter().next().unwrap_or(self.0)
        }
    }

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        script: Script,
        mut amounts: Vec<i64>,
    ) -> sqlx::Result<()> {
        let pool = &mut amounts;
        script.fetch(pool);
        script.fetch(pool);
        book(tx, script.execute(pool)).await?;
        let pool = amounts;
        book(tx, script.execute(&pool)).await?;
        book(tx, script.fetch_one(pool)).await
    }

    sends!(|pool: &SqlitePool, script: Script| handle(pool, 1, script, Vec::new()));
}

mod own_fetch_infers_its_argument {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent, note};

    struct Cache(i64);

    impl Cache {
        async fn fetch(&self, keys: Vec<u8>) -> i64 {
            tokio::task::yield_now().await;
            keys.into_iter().map(i64::from).sum()
        }
        async fn fetch_one(&self, key: u8) -> i64 {
            tokio::task::yield_now().await;
            self.0 + i64::from(key)
        }
        async fn execute(&self, rule: impl Fn(&str) -> &str) -> String {
            tokio::task::yield_now().await;
            rule(" a ").to_owned()
        }
    }

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64, cache: &Cache) -> sqlx::Result<()> {
        let pool = (1..4).collect();
        book(tx, cache.fetch(pool).await).await?;
        let db = "7".parse().unwrap_or_default();
        book(tx, cache.fetch_one(db).await).await?;
        note(tx, cache.execute(|text| &text[1..]).await).await
    }

    sends!(|pool: &SqlitePool, cache: &Cache| handle(pool, 1, cache));
}

mod own_free_functions {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    fn pool() -> Vec<i64> {
        vec![1, 2]
    }
    fn begin(amounts: &[i64]) -> i64 {
        amounts[0]
    }
    fn query(cents: i64) -> Search {
        Search(cents)
    }
    fn commit(cents: i64) -> String {
        format!("{cents:x}")
    }

    struct Search(i64);

    impl Search {
        async fn fetch_one(self, pool: &[i64]) -> Option<i64> {
            tokio::task::yield_now().await;
            pool.iter().copied().find(|cents| *cents > self.0)
        }
    }

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
        let found = query(begin(&pool())).fetch_one(&pool()).await;
        note(tx, commit(found.unwrap_or(0))).await
    }

    sends!(|pool: &SqlitePool| handle(pool, 1));
}

mod own_pool_method_returns_a_temporary {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    struct Workers {
        slots: tokio::sync::Semaphore,
    }
    struct Task(i64);

    impl Workers {
        fn pool(&self) -> &tokio::sync::Semaphore {
            &self.slots
        }

        #[idempotent(key = "{id}")]
        async fn run(&self, tx: &mut SqliteTransaction<'_>, id: u64, task: Task) -> sqlx::Result<()> {
            let _slot = self.pool().acquire().await.map_err(std::io::Error::other)?;
            book(tx, task.execute(self.pool())).await
        }
    }

    impl Task {
        fn execute(self, pool: &tokio::sync::Semaphore) -> i64 {
            if pool.is_closed() { 0 } else { self.0 }
        }
    }

    sends!(|workers: &Workers, pool: &SqlitePool, task: Task| workers.run(pool, 1, task));
}

mod own_execute_with_a_two_phase_borrow {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    #[derive(Clone, Copy)]
    #[repr(C, packed)]
    struct Header {
        tag: u8,
        pool: i64,
    }

    struct Machine {
        pool: i64,
    }

    impl Machine {
        fn execute(&mut self, cents: i64) -> i64 {
            self.pool += cents;
            self.pool
        }

        #[idempotent(key = "{id}")]
        async fn step(&mut self, tx: &mut SqliteTransaction<'_>, id: u64, header: Header) -> sqlx::Result<()> {
            self.execute(self.pool);
            book(tx, self.execute(header.pool)).await
        }
    }

    sends!(|machine: &mut Machine, pool: &SqlitePool, header: Header| machine.step(pool, 1, header));
}

mod generic_begin_and_execute {
    use crate::support::{SqlitePool, SqliteTransaction, assert_send, book, idempotent};
    use std::future::Future;

    trait Backend {
        type Session: Send;
        fn begin(&self) -> impl Future<Output = sqlx::Result<Self::Session>> + Send;
        fn execute(&self, session: &mut Self::Session) -> impl Future<Output = i64> + Send;
    }

    #[idempotent(key = "{id}")]
    async fn handle<B: Backend>(tx: &mut SqliteTransaction<'_>, id: u64, db: &B) -> sqlx::Result<()> {
        let mut conn = db.begin().await?;
        book(tx, db.execute(&mut conn).await).await
    }

    fn is_send<B: Backend + Sync>(pool: &SqlitePool, db: &B) {
        assert_send(handle(pool, 1, db));
    }
}

mod parameters_named_like_internals {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{key}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        key: &str,
        pool: i64,
        claim: i64,
        body: String,
        result: Option<i64>,
    ) -> sqlx::Result<i64> {
        let (outcome, handler) = (pool + claim, body);
        note(tx, handler).await?;
        Ok(result.unwrap_or(outcome))
    }

    sends!(|db: &SqlitePool, body: String| handle(db, "a", 1, 2, body, None));
}

mod savepoint_is_committed_or_rolled_back {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent, note};
    use sqlx::Acquire as _;

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
        let mut savepoint = tx.begin().await?;
        match note(&mut savepoint, event.memo.clone()).await {
            Ok(()) => savepoint.commit().await?,
            Err(_) => savepoint.rollback().await?,
        }
        book(tx, event.cents).await
    }

    sends!(|pool: &SqlitePool, event: &Event| handle(pool, event));
}

mod savepoints_shadow_the_transaction {
    use crate::support::{Event, NOTE, SqlitePool, SqliteTransaction, idempotent};
    use sqlx::Connection as _;

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<()> {
        let mut tx = tx.begin().await?;
        for tag in event.tags {
            let mut tx = tx.begin().await?;
            sqlx::query(NOTE).bind(tag).execute(&mut *tx).await?;
            sqlx::Transaction::commit(tx).await?;
        }
        tx.commit().await
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod savepoint_is_committed_elsewhere {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use sqlx::Acquire as _;

    async fn finish(mut savepoint: SqliteTransaction<'_>) -> sqlx::Result<()> {
        book(&mut savepoint, 0).await?;
        savepoint.commit().await
    }

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
        macro_rules! done {
            ($savepoint:ident) => {
                $savepoint.commit().await?
            };
        }
        let mut first = tx.begin().await?;
        book(&mut first, 1).await?;
        finish(first).await?;
        let mut second = tx.begin().await?;
        book(&mut second, 2).await?;
        done!(second);
        Ok(())
    }

    sends!(|pool: &SqlitePool| handle(pool, 1));
}

mod executors_of_every_spelling {
    use crate::support::{INSERT, NOTE, SqlitePool, SqliteTransaction, idempotent};
    use sqlx::{Acquire as _, Executor as _};

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: &str) -> sqlx::Result<()> {
        sqlx::query(NOTE).bind(id).execute(tx.as_mut()).await?;
        tx.execute("UPDATE stats SET hits = hits + 1").await?;
        let query = sqlx::query(INSERT).bind(1_i64);
        tx.execute(query).await?;
        let pool = tx.acquire().await?;
        sqlx::query(INSERT).bind(2_i64).execute(&mut *pool).await?;
        sqlx::query(INSERT).bind(3_i64).execute(pool).await?;
        let db = &mut **tx;
        sqlx::QueryBuilder::new("INSERT INTO ledger (cents) ")
            .push_values([4_i64, 5], |mut row, cents| {
                row.push_bind(cents);
            })
            .build()
            .execute(db)
            .await?;
        Ok(())
    }

    sends!(|pool: &SqlitePool| handle(pool, "a"));
}

mod repository_wraps_the_connection {
    use crate::support::{INSERT, SqlitePool, SqliteTransaction, idempotent};

    struct Repository<'a> {
        pool: &'a mut sqlx::SqliteConnection,
    }

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<i64> {
        let repository = Repository { pool: tx };
        sqlx::query(INSERT).bind(1).execute(&mut *repository.pool).await?;
        sqlx::query_scalar("SELECT count(*) FROM ledger").fetch_one(repository.pool).await
    }

    sends!(|pool: &SqlitePool| handle(pool, 1));
}
