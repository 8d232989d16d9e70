//! Handlers with probes compile under `forbid`, which rejects any `allow` of its lints in the generated code.

#![forbid(unreachable_code)]

/// What the macro's `never_reached` assumes. If this fails, users get a warning for most handlers with that release of Rust.
#[test]
fn neither_the_lint_nor_the_borrow_checker_sees_code_after_a_diverging_operand() {
    let moved = String::new();
    drop(moved);
    if false && unreachable!() {
        let _ = &moved;
    }
}

#[tokio::test]
async fn the_probes_do_not_run() {
    handlers::deliver_all(super::migrated_pool().await).await;
}

// Other releases of Rust have other lints in these groups. For a group, an `allow` is only `forbidden_lint_groups`.
#[cfg_attr(snapshot_rust, forbid(warnings, unused, forbidden_lint_groups))]
mod handlers {
    use idempotent_runtime::idempotent;
    use sqlx::{Acquire as _, SqlitePool, SqliteTransaction};

    struct Event {
        id: u8,
        amount: Amount,
    }

    struct Amount {
        cents: i64,
    }

    async fn save(tx: &mut SqliteTransaction<'_>, cents: i64) -> sqlx::Result<i64> {
        sqlx::query_scalar("SELECT ?").bind(cents).fetch_one(&mut **tx).await
    }

    #[idempotent(key = "{event.id}", sender = "{sender}")]
    async fn with_helper(tx: &mut SqliteTransaction<'_>, sender: &str, event: &Event) -> sqlx::Result<i64> {
        save(tx, event.amount.cents).await
    }

    #[idempotent(key = "{event.id}")]
    async fn with_owned_fields(_tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<i64> {
        Ok(event.amount.cents + i64::from(event.id))
    }

    #[idempotent(key = "{id}", each = "id in ids")]
    async fn with_each(tx: &mut SqliteTransaction<'_>, ids: Vec<u8>, cents: i64) -> sqlx::Result<i64> {
        Ok(save(tx, cents).await? * ids.len() as i64)
    }

    #[idempotent(key = "{id}", join)]
    async fn with_join(tx: &mut SqliteTransaction<'_>, id: u8, cents: i64) -> sqlx::Result<i64> {
        let mut nested = tx.begin().await?;
        let saved = save(&mut nested, cents).await?;
        nested.commit().await.map(|()| saved)
    }

    pub(super) async fn deliver_all(pool: SqlitePool) {
        let event = || Event { id: 1, amount: Amount { cents: 9 } };
        assert_eq!(with_helper(&pool, "shop", &event()).await.unwrap().value(), Some(9));
        assert_eq!(with_owned_fields(&pool, event()).await.unwrap().value(), Some(10));
        assert_eq!(with_each(&pool, vec![1, 2], 9).await.unwrap().output, Some(18));
        assert_eq!(with_join(&mut pool.begin().await.unwrap(), 1, 9).await.unwrap().value(), Some(9));
    }
}
