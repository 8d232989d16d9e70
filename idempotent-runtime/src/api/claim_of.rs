//! Builds a claim from the attribute of a handler.

use std::collections::BTreeSet;

use crate::catalog::{self, IDEMPOTENT_RUNTIME_CATALOG};
use crate::claim::Claim;
use crate::handler::Handler;
use crate::key::{KeyPart, placeholders};

/// A placeholder's name and its value.
type Field<'a> = (&'a str, &'a (dyn KeyPart + Sync));

impl Claim {
    /// Builds a message's claim with the `key`, `sender` and `retention` of one of this program's handlers, to
    /// [import](crate::guide::adopting#import-your-history) the message or to find its row. The claim has none of the handler's other
    /// options, such as `sequence` or `fingerprint`.
    ///
    /// `consumer` is the handler's name, as [`catalog`](crate::catalog()) lists it. `fields` has one entry for each field of the `key`
    /// and the `sender`, in any order, and names it by the text between its braces.
    ///
    /// **Give each field the value that the handler would read.** Values cannot be checked, so any other gives another message's claim,
    /// without an error. No method is called for you: the field `id.to_lowercase()` needs the id in lower case. Parse text that someone
    /// has typed into the field's type first, because `"07"` is not `7`.
    ///
    /// This example looks for an order's claim, which exists from the commit until it is purged. It takes a connection, so that you
    /// can pass the one on which you have selected [a tenant's schema](crate::guide::tenants#a-schema-for-each-tenant). On MySQL and MariaDB, write `?` for
    /// each parameter.
    ///
    /// ```
    /// use idempotent_runtime::{Claim, idempotent};
    /// use sqlx::{SqliteConnection, SqliteTransaction};
    ///
    /// # struct Order { id: String }
    /// #[idempotent(consumer = "shop.ship", key = "order-{order.id}", sender = "{shop}")]
    /// async fn ship(tx: &mut SqliteTransaction<'_>, shop: i64, order: &Order) -> sqlx::Result<()> {
    ///     sqlx::query("INSERT INTO parcels VALUES ($1, $2)").bind(shop).bind(&order.id).execute(&mut **tx).await?;
    ///     Ok(())
    /// }
    ///
    /// async fn was_shipped(db: &mut SqliteConnection, shop: i64, order: &str) -> sqlx::Result<bool> {
    ///     let claim = Claim::of("shop.ship", &[("order.id", &order), ("shop", &shop)])?;
    ///     let sql = "SELECT 1 FROM processed_messages m WHERE m.consumer = $1 AND m.sender = $2 AND m.key = $3";
    ///     let query = sqlx::query(sql).bind("shop.ship").bind(claim.stored_sender()?).bind(claim.stored_key()?);
    ///     Ok(query.fetch_optional(db).await?.is_some())
    /// }
    /// # #[tokio::main]
    /// # async fn main() -> sqlx::Result<()> {
    /// #     let pool = sqlx::SqlitePool::connect("sqlite::memory:").await?;
    /// #     idempotent_runtime::migrate(&pool).await?;
    /// #     sqlx::query("CREATE TABLE parcels (shop integer, id text)").execute(&pool).await?;
    /// #     ship(&pool, 12, &Order { id: "a-7".to_owned() }).await?;
    /// #     let mut db = pool.acquire().await?;
    /// #     assert!(was_shipped(&mut db, 12, "a-7").await?);
    /// #     assert!(!was_shipped(&mut db, 12, "a-8").await?);
    /// #     assert!(!was_shipped(&mut db, 13, "a-7").await?);
    /// #     Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Returns [`sqlx::Error::InvalidArgument`] if the program has no handler with that name and a `key`, or if a field is missing,
    /// unknown or repeated. A separate tool needs `use my_service as _;` to link the service's handlers.
    ///
    /// As in a delivery, a blank value fails with [`Error::MissingKey`](crate::Error::MissingKey), and a name that two handlers
    /// share with [`Error::ConsumerCollision`](crate::Error::ConsumerCollision).
    // Without `Sync`, `deliver(pool, &Claim::of(…)?, …).await` would not be `Send`, because the list lives across the `await`.
    pub fn of(consumer: &str, fields: &[(&str, &(dyn KeyPart + Sync))]) -> sqlx::Result<Self> {
        let handler = find_handler(consumer)?;
        check_names(handler, fields)?;

        let key = values_for(handler.key, fields);
        let sender = values_for(handler.sender, fields);
        let without_other_templates = Handler { entity: "", fingerprint: "", ..*handler };
        without_other_templates.claim(&key, &sender, &[], &[]).validate()
    }
}

fn handlers() -> impl Iterator<Item = &'static Handler> {
    IDEMPOTENT_RUNTIME_CATALOG.iter().map(|registration| &registration.handler)
}

/// Returns the only handler with this name, if it has a key.
fn find_handler(consumer: &str) -> sqlx::Result<&'static Handler> {
    let Some(handler) = handlers().find(|handler| handler.consumer == consumer) else {
        return Err(unusable_name(&format!(
            "this program has no handler named {consumer:?}. If it is in another crate, link that with \
             `use my_service as _;`"
        )));
    };
    if let Some(error) = catalog::collision(handler.consumer) {
        return Err(error.into());
    }
    if handler.key.is_empty() {
        return Err(unusable_name(&format!(
            "the handler {consumer:?} has no `key`, so build its claims with `Claim::in_sequence`"
        )));
    }
    Ok(handler)
}

fn unusable_name(problem: &str) -> sqlx::Error {
    let with_key = handlers().filter(|handler| !handler.key.is_empty());
    let names: BTreeSet<_> = with_key.map(|handler| handler.consumer).collect();
    sqlx::Error::InvalidArgument(format!("{problem}. The handlers with a `key` are {names:?}"))
}

/// Fails unless `fields` names each placeholder of the key and the sender once, and nothing else.
fn check_names(handler: &Handler, fields: &[Field<'_>]) -> sqlx::Result<()> {
    let mut expected: Vec<_> = placeholders(handler.key).chain(placeholders(handler.sender)).collect();
    expected.sort_unstable();
    expected.dedup();
    let mut given: Vec<_> = fields.iter().map(|&(name, _)| name).collect();
    given.sort_unstable();
    if given != expected {
        return Err(sqlx::Error::InvalidArgument(format!(
            "a claim of `{}` needs the fields {expected:?}, each once, but `Claim::of` was given {given:?}",
            handler.consumer
        )));
    }
    Ok(())
}

/// Returns the value of each placeholder, in the template's order. The names must have passed [`check_names`].
fn values_for<'a>(template: &str, fields: &[Field<'a>]) -> Vec<&'a dyn KeyPart> {
    let matching = placeholders(template).filter_map(|path| fields.iter().find(|&&(name, _)| name == path));
    matching.map(|&(_, value)| value as &dyn KeyPart).collect()
}
