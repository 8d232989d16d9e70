//! Methods with the names of sqlx's, whose arguments, receivers and results get their types from the code around them.

use std::marker::PhantomData;

use sqlx::{Connection as _, SqliteConnection};

use crate::support::{Event, INSERT, SqlitePool, SqliteTransaction, book, idempotent};

struct Api;

struct Options<T>(Option<T>);

impl<T> Options<T> {
    const NONE: Self = Self(None);

    async fn begin(self) -> Option<T> {
        self.0
    }
}

impl Api {
    async fn fetch(&self, _options: Options<u8>) {}

    async fn fetch_all(&self, _options: &Options<u8>) {}

    async fn fetch_one(&self, _name: String) {}

    async fn execute(&self, _cents: i64) {}

    async fn begin<T: Default>(&self) -> sqlx::Result<T> {
        Ok(T::default())
    }

    fn bind(self, _cents: i64) -> Self {
        self
    }
}

fn query(_text: &str) -> Api {
    Api
}

#[idempotent(key = "{id}")]
async fn generic_constant(tx: &mut SqliteTransaction<'_>, id: u64, api: &Api) -> sqlx::Result<()> {
    api.fetch(Options::NONE).await;
    api.fetch_all(&Options::NONE).await;
    let options = Options::NONE;
    api.fetch(options).await;
    book(tx, Options::NONE.begin().await.unwrap_or(1)).await
}

#[idempotent(key = "{id}")]
async fn own_begin(tx: &mut SqliteTransaction<'_>, id: u64, flow: &Api) -> sqlx::Result<()> {
    fn step(session: &mut Vec<u8>) {
        session.push(1);
    }

    let mut session = flow.begin().await?;
    step(&mut session);
    book(tx, 1).await
}

#[idempotent(key = "{event.id}")]
async fn own_query(tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    query("q").fetch_one("orders".into()).await;
    query("q").bind(1).fetch_one(event.id.as_str().into()).await;
    query("q").execute(event.memo.parse().unwrap_or_default()).await;
    let name = event.id.as_str().into();
    query("q").fetch_one(name).await;
    let request = query("q");
    request.fetch_one("orders".into()).await;
    book(tx, 1).await
}

#[idempotent(key = "{id}")]
async fn shadowed_parameter(tx: &mut SqliteTransaction<'_>, id: &str, name: &str) -> sqlx::Result<()> {
    let id = id.into();
    #[cfg(all(unix, windows))]
    let id = name;
    Api.fetch_one(id).await;
    for name in [name.into()] {
        Api.fetch_one(name).await;
    }
    book(tx, 1).await
}

#[idempotent(key = "{id}")]
async fn conditional_argument(
    tx: &mut SqliteTransaction<'_>,
    id: u64,
    #[cfg(all(unix, windows))] cents: i64,
) -> sqlx::Result<()> {
    struct Plain;

    impl Plain {
        async fn execute(&self, #[cfg(all(unix, windows))] _cents: i64) {}
    }

    Plain
        .execute(
            #[cfg(all(unix, windows))]
            cents,
        )
        .await;
    book(tx, 1).await
}

#[idempotent(key = "{id}")]
async fn executor_is_inferred_later(tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    let run = |connection| sqlx::query(INSERT).execute(std::convert::identity(connection));
    run(&mut **tx).await?;

    let mut spare = Vec::new();
    if let Some(connection) = spare.pop() {
        sqlx::query(INSERT).execute(connection).await?;
    }
    let connection: &mut SqliteConnection = tx;
    spare.push(connection);
    Ok(())
}

#[idempotent(key = "{id}")]
async fn savepoint(tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    let mut tx = tx.begin().await?;
    book(&mut tx, 1).await?;
    tx.commit().await
}

#[derive(Clone, Copy)]
#[repr(C, packed)]
struct Header {
    tag: u8,
    account: i64,
    cursor: Cursor,
}

#[derive(Clone, Copy)]
struct Cursor(u64);

impl Cursor {
    async fn begin(self) -> u64 {
        self.0
    }

    const fn fetch(self, offset: usize) -> usize {
        offset
    }
}

const HEADER: Header = Header { tag: 0, account: 0, cursor: Cursor(0) };

#[idempotent(key = "{id}")]
async fn packed(tx: &mut SqliteTransaction<'_>, id: u64, header: Header, other: &Header) -> sqlx::Result<u64> {
    Api.execute(header.account).await;
    Api.execute(other.account).await;
    Api.execute(HEADER.account).await;
    let copy = *other;
    book(tx, 1).await?;
    Ok(header.cursor.begin().await + copy.cursor.begin().await + HEADER.cursor.begin().await)
}

#[idempotent(key = "{id}")]
async fn constant_context(tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<usize> {
    book(tx, 1).await?;
    Ok([0_u8; Cursor(0).fetch(4)].len() + const { Cursor(0).fetch(1) })
}

/// The ticket is not `Send`, but is gone before the first await.
#[idempotent(key = "{id}")]
async fn moved_receiver(tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    struct Ticket(PhantomData<*const ()>);

    impl Ticket {
        fn acquire(self) -> std::future::Ready<i64> {
            std::future::ready(1)
        }
    }

    let ticket = Ticket(PhantomData);
    let cents = ticket.acquire().await;
    book(tx, cents).await
}

/// The user's macros have the names of well-known ones, and take their input apart.
#[idempotent(key = "{id}")]
async fn own_macros(tx: &mut SqliteTransaction<'_>, id: i64, api: &Api) -> sqlx::Result<()> {
    macro_rules! select {
        ($api:ident.execute($cents:ident).await) => {
            $api.execute($cents).await
        };
    }
    macro_rules! retry {
        (sqlx::query($sql:expr).execute($connection:ident)) => {
            sqlx::query($sql).execute($connection)
        };
    }

    select!(api.execute(id).await);
    let connection = &mut **tx;
    retry!(sqlx::query(INSERT).execute(connection)).await.map(drop)
}

macro_rules! counter {
    ($start:expr) => {
        struct Counter(i64);

        impl Counter {
            fn new() -> Self {
                $start
            }
        }
    };
}

/// The function has no `Self` of its own.
#[idempotent(key = "{id}")]
async fn self_in_a_macro(tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    counter!(Self(1));
    tracing::info!(Self = 1);
    book(tx, Counter::new().0).await
}

#[idempotent(key = "{id}")]
async fn self_in_a_local_macro(tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    macro_rules! start {
        () => {
            Self(1)
        };
    }

    counter!(start!());
    book(tx, Counter::new().0).await
}

#[idempotent(key = "{id}")]
async fn self_in_a_union(tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    union Link {
        next: *const Self,
    }

    book(tx, 1).await
}

sends!(|pool: &SqlitePool| generic_constant(pool, 1, &Api));
sends!(|pool: &SqlitePool| own_begin(pool, 1, &Api));
sends!(|pool: &SqlitePool, event: &Event| own_query(pool, event));
sends!(|pool: &SqlitePool| executor_is_inferred_later(pool, 1));
sends!(|pool: &SqlitePool| savepoint(pool, 1));
sends!(|pool: &SqlitePool| packed(pool, 1, HEADER, &HEADER));
sends!(|pool: &SqlitePool| moved_receiver(pool, 1));
