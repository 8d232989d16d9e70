//! The ways in which a handler can use and misuse savepoints.

use std::future::poll_fn;
use std::mem;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use sea_orm::ActiveValue::Set;
use sea_orm::{
    AccessMode, ConnectionTrait, DbErr, EntityTrait as _, IsolationLevel, TransactionOptions, TransactionSession as _,
    TransactionTrait,
};
use sqlx::{Connection as _, PgTransaction};

use crate::adapter::{self, Connection};
use crate::entities::{product, reservation};

/// What a handler does between writing the products `before` and `after`. Each script writes products too.
#[derive(Clone, Copy, Debug)]
pub(super) enum Script {
    Save,
    CascadeDelete,
    ReturnFailedSave,
    ForgiveSave,
    ForgiveInnerSave,
    ForgiveCallback,
    CommitAfterFailedStatement,
    BeginAfterFailedStatement,
    Drop,
    DropAfterInnerCommit,
    RollBack,
    RollBackCancelledQuery,
    SetOptions,
    JoinSaves,
    WriteThroughParent,
    CommitParentFirst,
    DropParentDuringQuery,
    Leak,
    LeakInner,
    Cancel(Cancellation),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Cancellation {
    pub(super) work: Work,
    /// How many awaits the work gets past.
    pub(super) awaits: usize,
    /// Whether the work is dropped only once it has been woken, so that a reply is ready to be read.
    pub(super) when_woken: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Work {
    Save,
    FailedSave,
    InnerSave,
    RollBack,
}

/// A message. The names of its products start with its id.
#[derive(Clone)]
pub(super) struct Order {
    pub(super) id: String,
    script: Script,
    /// Whether the script has cancelled its work in any run.
    pub(super) was_cancelled: Arc<AtomicBool>,
}

impl Order {
    pub(super) fn new(id: &str, script: Script) -> Self {
        Self { id: id.to_owned(), script, was_cancelled: Arc::default() }
    }

    /// Runs the script, and returns the names of the products that it was told are saved.
    pub(super) async fn run(&self, tx: &mut PgTransaction<'_>) -> Result<Vec<&'static str>, adapter::Error> {
        // sqlx leaves this savepoint in place, where a later rollback to the same name would find it.
        tx.begin().await?.rollback().await?;

        let db = Connection::new(tx);
        self.fail_to_save(&db).await.unwrap_err();
        self.write(&db, "before").await?;
        let saved = self.run_script(&db).await?;

        // This compiles only as long as `db` has nothing to do when it is dropped.
        sqlx::query("INSERT INTO products VALUES ($1, 0)").bind(self.sku("after")).execute(&mut **tx).await?;
        Ok(saved)
    }

    async fn run_script(&self, db: &Connection<'_>) -> Result<Vec<&'static str>, adapter::Error> {
        match self.script {
            Script::Save => return Ok(vec![self.save(db, "saved").await?]),
            Script::CascadeDelete => {
                self.save(db, "deleted").await?;
                let product = product::Entity::find_by_id(self.sku("deleted")).one(db).await?.unwrap();
                assert_eq!(product.cascade_delete(db).await?.rows_affected, 3);
            }
            Script::ReturnFailedSave => self.fail_to_save(db).await?,
            Script::ForgiveSave => assert!(self.fail_to_save(db).await.is_err()),
            Script::ForgiveInnerSave => {
                let outer = db.begin().await?;
                let first = self.save(&outer, "first").await?;
                self.fail_to_save(&outer).await.unwrap_err();
                let second = self.save(&outer, "second").await?;
                outer.commit().await?;
                return Ok(vec![first, second]);
            }
            Script::ForgiveCallback => {
                let [kept, undone] = ["kept", "undone"].map(|name| self.product(name, "ok"));
                db.transaction(|savepoint| Box::pin(kept.insert(savepoint))).await?;
                let failed = db.transaction::<_, (), _>(|savepoint| {
                    Box::pin(async move { undone.insert(savepoint).await.and(Err(DbErr::RecordNotUpdated)) })
                });
                assert_eq!(adapter::Error::from(failed.await.unwrap_err()).0, DbErr::RecordNotUpdated);
                return Ok(vec!["kept"]);
            }
            Script::CommitAfterFailedStatement => {
                let savepoint = db.begin().await?;
                self.write(&savepoint, "twice").await?;
                self.write(&savepoint, "twice").await.unwrap_err();
                savepoint.commit().await.unwrap_err();
            }
            Script::BeginAfterFailedStatement => {
                self.write(db, "before").await.unwrap_err();
                self.save(db, "saved").await.unwrap_err();
            }
            Script::Drop => self.write(&db.begin().await?, "dropped").await?,
            Script::DropAfterInnerCommit => drop(self.save(&db.begin().await?, "dropped").await?),
            Script::RollBack => self.roll_back(db).await?,
            Script::RollBackCancelledQuery => {
                let savepoint = db.begin().await?;
                self.write(&savepoint, "undone").await?;
                assert!(is_pending(pin!(savepoint.execute_unprepared("SELECT 1 / 0"))).await);
                savepoint.rollback().await.unwrap_err();
            }
            Script::SetOptions => {
                assert!(db.begin_with_config(Some(IsolationLevel::Serializable), None).await.is_err());
                let options = TransactionOptions { access_mode: Some(AccessMode::ReadOnly), ..Default::default() };
                assert!(db.begin_with_options(options).await.is_err());
            }
            Script::JoinSaves => {
                let (first, second) = tokio::join!(self.save(db, "first"), self.save(db, "second"));
                second.unwrap_err();
                return Ok(vec![first?]);
            }
            Script::WriteThroughParent => {
                let savepoint = db.begin().await?;
                self.write(db, "refused").await.unwrap_err();
                savepoint.rollback().await?;
            }
            Script::CommitParentFirst => {
                let outer = db.begin().await?;
                let inner = outer.begin().await?;
                self.write(&inner, "inner").await?;
                outer.commit().await.unwrap_err();
                inner.commit().await?;
            }
            Script::DropParentDuringQuery => {
                let outer = db.begin().await?;
                let inner = outer.begin().await?;
                let mut write = pin!(self.write(&inner, "inner"));
                assert!(is_pending(write.as_mut()).await);
                drop(outer);
                write.await?;
            }
            Script::Leak => {
                let savepoint = db.begin().await?;
                self.write(&savepoint, "leaked").await?;
                mem::forget(savepoint);
            }
            Script::LeakInner => {
                let outer = db.begin().await?;
                self.write(&outer, "outer").await?;
                mem::forget(outer.begin().await?);
                outer.commit().await.unwrap_err();
            }
            Script::Cancel(cancellation) => return Ok(self.run_cancelled(db, cancellation).await?),
        }
        Ok(Vec::new())
    }

    async fn run_cancelled(&self, db: &Connection<'_>, at: Cancellation) -> Result<Vec<&'static str>, DbErr> {
        let mut saved = Vec::new();
        match at.work {
            Work::Save => saved.extend(self.cancel(at, self.save(db, "saved")).await.transpose()?),
            Work::FailedSave => drop(self.cancel(at, self.fail_to_save(db)).await),
            Work::InnerSave => {
                let outer = db.begin().await?;
                saved.push(self.save(&outer, "first").await?);
                saved.extend(self.cancel(at, self.save(&outer, "second")).await.transpose()?);
                outer.commit().await?;
            }
            Work::RollBack => drop(self.cancel(at, self.roll_back(db)).await.transpose()?),
        }
        Ok(saved)
    }

    /// Returns `None` if the work was dropped before it had finished.
    async fn cancel<T>(&self, at: Cancellation, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        let mut awaits = 0;
        let output = poll_fn(|context| {
            if awaits > at.awaits {
                return Poll::Ready(None);
            }
            if let Poll::Ready(output) = work.as_mut().poll(context) {
                return Poll::Ready(Some(output));
            }
            awaits += 1;
            if awaits > at.awaits && !at.when_woken { Poll::Ready(None) } else { Poll::Pending }
        })
        .await;
        self.was_cancelled.fetch_or(output.is_none(), Ordering::Relaxed);
        output
    }

    fn sku(&self, name: &str) -> String {
        format!("{}/{name}", self.id)
    }

    /// Builds a product with two reservations, each of which is saved in a savepoint inside the product's.
    fn product(&self, name: &str, second_order: &str) -> product::ActiveModelEx {
        let reservation = |order| reservation::ActiveModel::builder().set_order_id(order).set_quantity(1);
        product::ActiveModel::builder()
            .set_sku(self.sku(name))
            .set_stock(2)
            .add_reservation(reservation("ok"))
            .add_reservation(reservation(second_order))
    }

    async fn save(&self, db: &impl TransactionTrait, name: &'static str) -> Result<&'static str, DbErr> {
        self.product(name, "ok").insert(db).await.map(|_| name)
    }

    /// Fails at its last insert, because the order's id is too long.
    async fn fail_to_save(&self, db: &impl TransactionTrait) -> Result<(), DbErr> {
        self.product("failed", &"x".repeat(65)).insert(db).await.map(drop)
    }

    async fn write(&self, db: &impl ConnectionTrait, name: &str) -> Result<(), DbErr> {
        let product = product::ActiveModel { sku: Set(self.sku(name)), stock: Set(0) };
        product::Entity::insert(product).exec_without_returning(db).await.map(drop)
    }

    async fn roll_back(&self, db: &Connection<'_>) -> Result<(), DbErr> {
        let savepoint = db.begin().await?;
        self.write(&savepoint, "undone").await?;
        savepoint.rollback().await
    }
}

/// Polls a future once, and leaves it unfinished.
async fn is_pending(mut future: Pin<&mut impl Future>) -> bool {
    poll_fn(|context| Poll::Ready(future.as_mut().poll(context).is_pending())).await
}
