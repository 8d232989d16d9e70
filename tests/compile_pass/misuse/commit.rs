//! Bodies that begin a transaction of their own.

use anyhow::Context as _;
use idempotent_runtime::idempotent;
use sqlx::{Connection, SqliteConnection, SqliteTransaction, query};

async fn write(connection: &mut SqliteConnection) -> sqlx::Result<bool> {
    query("").execute(connection).await.map(|done| done.rows_affected() > 0)
}

async fn finish(tx: SqliteTransaction<'_>) -> sqlx::Result<()> {
    tx.commit().await
}

struct Timer;

impl Timer {
    async fn begin(&self) -> sqlx::Result<Self> {
        Ok(Self)
    }
}

/// Defines a handler for each body, with the options in brackets. The name of the transaction comes first.
macro_rules! handlers {
    (|$db:ident| $($name:ident $([$($options:tt)*])? { $($body:tt)* })*) => {$(
        #[allow(unused_variables)]
        #[idempotent(key = "{id}", $($($options)*)?)]
        async fn $name($db: &mut SqliteTransaction<'_>, id: u8) -> anyhow::Result<()> {
            // An unused transaction has its own rule.
            let _ = &$db;
            $($body)*;
            Ok(())
        }
    )*};
}

handlers! {
    |db|

    lost [allow(missing_commit)] { let mut tx = db.begin().await?; query("").execute(&mut *tx).await? }
    same_name [allow(missing_commit)] { let mut db = db.begin().await?; write(&mut db).await? }
    with_context [allow(missing_commit)] { let mut tx = db.begin().await.context("begin")?; write(tx.as_mut()).await? }
    by_path [allow(missing_commit)] {
        let mut tx: SqliteTransaction<'_> = Connection::begin(&mut **db).await?; write(&mut tx).await?
    }
    let_else [allow(missing_commit)] {
        let Ok(mut tx) = db.begin().await else { anyhow::bail!("begin") }; write(&mut tx).await?
    }
    through_a_method [allow(missing_commit)] { let mut tx = db.as_mut().begin().await?; write(&mut tx).await? }
    in_loop [allow(missing_commit)] { for _ in 0..2 { let mut tx = db.begin().await?; write(&mut tx).await?; } }
    rolls_back_on_failure [allow(missing_commit)] {
        let mut tx = db.begin().await?;
        if !write(&mut tx).await? {
            tx.rollback().await?;
            anyhow::bail!("no such account");
        }
    }
    commits_only_the_inner [allow(missing_commit)] {
        let mut tx = db.begin().await?;
        let tx = tx.begin().await?;
        tx.commit().await?
    }
}

handlers! {
    |db|

    committed { let mut tx = db.begin().await?; write(&mut tx).await?; tx.commit().await? }
    dry_run { let mut tx = db.begin().await?; write(&mut tx).await?; tx.rollback().await? }
    dropped { let mut tx = db.begin().await?; write(&mut tx).await?; drop(tx) }
    handed_on { let mut tx = db.begin().await?; write(&mut tx).await?; finish(tx).await? }
    renamed { let mut tx = db.begin().await?; write(&mut tx).await?; let tx = tx; tx.commit().await? }
    in_macro { let mut tx = db.begin().await?; write(&mut tx).await?; tokio::try_join!(tx.commit())? }
    either_way {
        let mut tx = db.begin().await?;
        match write(&mut tx).await {
            Ok(_) => tx.commit().await?,
            Err(_) => tx.rollback().await?,
        }
    }
    leaves_the_block {
        let tx = { let mut tx = db.begin().await?; write(&mut tx).await?; tx };
        tx.commit().await?
    }
    not_a_transaction { let timer = Timer.begin().await?; let _ = &timer }
    absent { #[cfg(false)] let mut tx = db.begin().await?; #[cfg(false)] write(&mut tx).await? }
}
