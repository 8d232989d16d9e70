//! Reserves stock for an order, reading and writing SeaORM entities in the handler's transaction.
//!
//! A handler must never use the `DatabaseConnection`, whose writes commit without the claim. It uses the [`adapter`].
//!
//! Run this twice. The second run is a duplicate and leaves the stock unchanged.
//!
//! ```text
//! DATABASE_URL=postgres://… cargo run -p sea-orm-example -- order-1 book 3
//! ```

mod adapter;
mod entities;

use std::env;
use std::num::NonZeroU32;

use anyhow::Context as _;
use consumer_support::{load_timeout, with_database_timeout, with_timeout};
use idempotent_runtime::{Disposition, Outcome, dead_letter, idempotent, needs_repair};
use sea_orm::ActiveValue::Set;
use sea_orm::{ActiveModelTrait as _, ConnectionTrait as _, Database, DbErr, EntityTrait as _, QuerySelect as _};
use sqlx::PgTransaction;
use tracing_subscriber::filter::LevelFilter;

use crate::entities::{product, reservation};

struct Order {
    id: String,
    sku: String,
    quantity: NonZeroU32,
}

/// Reserves stock for an order, and returns the remaining stock.
// Before you deploy a copy, add a `consumer` with a name of your own.
#[idempotent(key = "{order.id}", fingerprint = "{order.sku}/{order.quantity}")]
async fn reserve(tx: &mut PgTransaction<'_>, order: &Order) -> Result<i64, adapter::Error> {
    let db = adapter::Connection::new(tx);
    let quantity = i64::from(order.quantity.get());

    // The claim excludes duplicates of this order. The row lock excludes other orders for this product.
    let product = product::Entity::find_by_id(&order.sku).lock_exclusive().one(&db).await?;
    let product = product.ok_or_else(|| DbErr::RecordNotFound(format!("product {:?}", order.sku)))?;
    if product.stock < quantity {
        return Err(dead_letter(format!("only {} in stock", product.stock)).into());
    }

    let remaining = product.stock - quantity;
    let mut product = product::ActiveModel::from(product);
    product.stock = Set(remaining);
    product.update(&db).await?;

    reservation::ActiveModel::builder()
        .set_order_id(&order.id)
        .set_sku(&order.sku)
        .set_quantity(quantity)
        .insert(&db)
        .await?;
    Ok(remaining)
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // SeaORM logs every statement at `INFO`.
    tracing_subscriber::fmt().with_max_level(LevelFilter::WARN).with_writer(std::io::stderr).init();
    let arguments = env::args().skip(1).collect::<Vec<_>>();
    let Ok([id, sku, quantity]) = <[String; 3]>::try_from(arguments) else {
        anyhow::bail!("usage: sea-orm-example ORDER_ID SKU QUANTITY");
    };
    let order = Order { id, sku, quantity: quantity.parse().context("QUANTITY must be a positive integer")? };
    let url = env::var("DATABASE_URL").context("set DATABASE_URL, as in postgres://user:password@localhost/app")?;
    load_timeout()?;

    let database = Database::connect(url).await?;
    with_timeout(database.execute_unprepared(include_str!("schema.sql"))).await??;
    // Handlers use the pool that SeaORM already has.
    let pool = database.get_postgres_connection_pool();
    idempotent_runtime::migrate(pool).await?;

    match with_database_timeout(reserve(pool, &order)).await {
        Ok(Outcome::Processed(remaining)) => println!("processed: {remaining} left in stock"),
        Ok(outcome) => println!("{}", outcome.as_str()),
        Err(error) => {
            let advice = match Disposition::of(&error) {
                Disposition::Retry => "the order failed and can be retried",
                Disposition::DeadLetter if needs_repair(&error) => {
                    "part of the order may be stored, so it needs a repair"
                }
                Disposition::DeadLetter => "the order was rejected",
            };
            return Err(error).context(advice);
        }
    }
    Ok(())
}
