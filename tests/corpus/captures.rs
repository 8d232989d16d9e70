//! Owned arguments that must stay outside the body's closure without making it less `Send`, or losing a borrow.

use std::cell::Cell;
use std::sync::Arc;

use tokio::sync::OwnedMutexGuard;
use tracing::instrument;

use crate::support::{Event, INSERT, SqlitePool, SqliteTransaction, book, idempotent, note};

/// `Send`, but not `Sync`.
#[derive(Debug)]
struct Account {
    id: i64,
    uses: Cell<u8>,
}

type Locked = OwnedMutexGuard<Account>;

#[idempotent(key = "{account.id}")]
async fn guard_alias(tx: &mut SqliteTransaction<'_>, account: Locked) -> sqlx::Result<()> {
    sqlx::query(INSERT).bind(account.id).execute(&mut **tx).await.map(drop)
}

#[idempotent(key = "{first.id}")]
async fn pattern(tx: &mut SqliteTransaction<'_>, (first, second): (Account, Locked)) -> sqlx::Result<[i64; 2]> {
    book(tx, 1).await?;
    Ok([first.id, second.id])
}

#[idempotent(key = "{id}")]
async fn closure(tx: &mut SqliteTransaction<'_>, id: u64, cents: Box<dyn Fn(&str) -> i64 + Send>) -> sqlx::Result<()> {
    let cents = cents("a");
    book(tx, cents).await
}

#[derive(Debug)]
struct Job {
    id: i64,
}

impl Job {
    #[idempotent(key = "{self.id}")]
    #[instrument(skip(tx))]
    async fn by_value(self, tx: &mut SqliteTransaction<'_>) -> sqlx::Result<()> {
        book(tx, self.id).await
    }

    #[idempotent(key = "{self.id}")]
    #[instrument(skip(tx), err)]
    async fn by_arc(self: Arc<Self>, tx: &mut SqliteTransaction<'_>) -> sqlx::Result<()> {
        book(tx, self.id).await
    }

    #[idempotent(key = "{event.id}")]
    #[instrument(skip(tx), fields(id = self.id))]
    async fn by_box(self: Box<Self>, tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<()> {
        book(tx, self.id + event.cents).await
    }

    /// The sender moves its parameter.
    #[idempotent(key = "{id.into_boxed_str()}", sender = "{shop.unwrap_or_default()}")]
    async fn moving_templates(
        &self,
        tx: &mut SqliteTransaction<'_>,
        id: String,
        shop: Option<String>,
    ) -> sqlx::Result<()> {
        let shop = self.id;
        book(tx, shop).await
    }
}

macro_rules! method {
    ($name:ident($this:ident, $tx:ident) $body:block) => {
        impl Job {
            #[idempotent(key = "{self.id}")]
            #[instrument(skip($tx))]
            async fn $name($this, $tx: &mut SqliteTransaction<'_>) -> sqlx::Result<()> $body
        }
    };
}
method!(generated(self, tx) { book(tx, self.id).await });

// The method moves the coupon out of the event, which is what this handler is about.
#[idempotent(key = "{event.id}:{event.coupon.unwrap_or_default()}", allow(default_in_key))]
async fn template_moves_a_field(tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<()> {
    book(tx, 1).await
}

struct Login {
    user: UserId,
    attempts: Cell<i64>,
}

struct UserId(u64);

impl Login {
    fn okta_id(&self) -> u64 {
        self.user.0
    }

    fn unwrapped_id(&self) -> u64 {
        self.user.0
    }

    fn finish(self) -> u64 {
        self.user.0
    }
}

impl UserId {
    fn ok_value(&self) -> u64 {
        self.0
    }

    fn as_u64(self) -> u64 {
        self.0
    }
}

/// The methods borrow, although their names start like those of methods that consume.
#[idempotent(key = "{login.okta_id()}:{login.unwrapped_id()}:{login.user.ok_value()}")]
async fn borrowing_templates(tx: &mut SqliteTransaction<'_>, login: Login) -> sqlx::Result<()> {
    book(tx, login.attempts.get()).await
}

#[idempotent(key = "{login.user.as_u64()}")]
async fn consuming_conversion(tx: &mut SqliteTransaction<'_>, login: Login) -> sqlx::Result<()> {
    book(tx, 1).await
}

#[idempotent(key = "{login.finish()}")]
async fn longer_name_in_a_format_string(tx: &mut SqliteTransaction<'_>, login: Login, logins: u8) -> sqlx::Result<()> {
    note(tx, format!("{logins}")).await
}

struct Writer<'a> {
    text: &'a mut String,
}

impl Writer<'_> {
    #[idempotent(key = "{id}")]
    async fn rebuilt(self, tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<Self> {
        book(tx, 1).await?;
        Ok(Self { text: self.text })
    }
}

#[idempotent(key = "{id}")]
async fn borrow_is_stored<'a>(
    tx: &mut SqliteTransaction<'_>,
    id: u64,
    writer: Writer<'a>,
    lines: &mut Vec<&'a str>,
) -> sqlx::Result<()> {
    lines.push(writer.text.as_str());
    book(tx, 1).await
}

#[idempotent(key = "{id}")]
async fn lender_is_assigned<'a>(
    tx: &mut SqliteTransaction<'_>,
    id: u64,
    mut writer: Writer<'a>,
    other: &'a mut String,
) -> sqlx::Result<&'a str> {
    if id == 0 {
        writer = Writer { text: other };
    }
    book(tx, 1).await?;
    Ok(writer.text.as_str())
}

#[idempotent(key = "{id}")]
async fn argument_borrows_a_local(
    tx: &mut SqliteTransaction<'_>,
    id: String,
    mut memo: Option<&str>,
    mut tags: Vec<&str>,
    mut name: &str,
) -> sqlx::Result<()> {
    let default = id.to_uppercase();
    memo = memo.or(Some(&default));
    tags.push(&default);
    if name.is_empty() {
        name = &default;
    }
    note(tx, format!("{memo:?} {tags:?} {name}")).await
}

struct Marker;

#[idempotent(key = "{id}")]
async fn unit_struct(tx: &mut SqliteTransaction<'_>, id: String, Marker: Marker) -> sqlx::Result<Marker> {
    note(tx, id).await?;
    Ok(Marker)
}

#[idempotent(key = "{id}")]
async fn either_type(
    tx: &mut SqliteTransaction<'_>,
    #[cfg(all(unix, windows))] id: String,
    #[cfg(not(all(unix, windows)))] id: u64,
) -> sqlx::Result<()> {
    note(tx, id.to_string()).await
}

sends!(|pool: &SqlitePool, account: Locked| guard_alias(pool, account));
sends!(|pool: &SqlitePool, accounts: (Account, Locked)| pattern(pool, accounts));
sends!(|pool: &SqlitePool| closure(pool, 1, Box::new(|_| 1)));
sends!(|pool: &SqlitePool, job: Job| job.by_value(pool));
sends!(|pool: &SqlitePool, job: Arc<Job>| job.by_arc(pool));
sends!(|pool: &SqlitePool, job: Job| job.generated(pool));
sends!(|pool: &SqlitePool, event: Event| template_moves_a_field(pool, event));
sends!(|pool: &SqlitePool, login: Login| borrowing_templates(pool, login));
sends!(|pool: &SqlitePool, writer: Writer<'_>| writer.rebuilt(pool, 1));
sends!(|pool: &SqlitePool| argument_borrows_a_local(pool, String::new(), None, Vec::new(), ""));
