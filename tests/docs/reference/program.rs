//! Delivers keys of several types, and prints each one's handler, its text as a `KeyPart`, and the stored key.
#![deny(rustdoc::broken_intra_doc_links)]

use idempotent_runtime::{KeyPart, idempotent};
use sqlx::{SqlitePool, SqliteTransaction};

#[derive(KeyPart)]
enum Kind {
    InvoicePaid,
    #[key_part("a.b c")]
    Renamed,
}

#[idempotent(key = "{id}")]
async fn text(_tx: &mut SqliteTransaction<'_>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", each = "id in ids")]
async fn bytes(_tx: &mut SqliteTransaction<'_>, ids: Vec<Vec<u8>>) -> sqlx::Result<usize> {
    Ok(ids.len())
}

#[idempotent(key = "pair:{id}")]
async fn tuple(_tx: &mut SqliteTransaction<'_>, id: (&str, u8)) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "kind.v_1/{id}")]
async fn variant(_tx: &mut SqliteTransaction<'_>, id: &Kind) -> sqlx::Result<()> {
    Ok(())
}

/// Has a doc comment.
#[idempotent(key = "{order}", batch(name = "ship_all", over = "order"))]
async fn ship(_tx: &mut SqliteTransaction<'_>, order: &str, carrier: u8) -> sqlx::Result<u8> {
    Ok(carrier)
}

#[idempotent(key = "{order}", batch(name = "bill_all", over = "order"))]
async fn bill(_tx: &mut SqliteTransaction<'_>, order: &str, carrier: u8) -> Result<u8, Box<dyn std::error::Error>> {
    Ok(carrier)
}

type Handled = sqlx::Result<()>;

#[idempotent(key = "{id}", batch(name = "all_aliased", over = "id"))]
async fn aliased(_tx: &mut SqliteTransaction<'_>, id: u8) -> Handled {
    Ok(())
}

#[idempotent(key = "{id}", batch(name = "all_opaque", over = "id"))]
async fn opaque(_tx: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<impl std::fmt::Display> {
    Ok(id)
}

async fn print_claim(pool: &SqlitePool, id: impl KeyPart) -> sqlx::Result<()> {
    let take = "DELETE FROM processed_messages RETURNING consumer, key";
    let (consumer, key): (String, String) = sqlx::query_as(take).fetch_one(pool).await?;
    println!("{}|{}|{key}", consumer.trim_start_matches("stored."), id.key_part().unwrap());
    Ok(())
}

#[tokio::main]
async fn main() -> sqlx::Result<()> {
    let pool = SqlitePool::connect("sqlite:keys.db?mode=rwc").await?;
    idempotent_runtime::migrate(&pool).await?;
    for id in ["42", "a b", "a\tb\u{7f}", "5%:é", &"%".repeat(85), &"%".repeat(86)] {
        text(&pool, id).await?;
        print_claim(&pool, id).await?;
    }
    for id in [b"42".to_vec(), vec![0x42], vec![0; 128]] {
        bytes(&pool, vec![id.clone()]).await?;
        print_claim(&pool, id).await?;
    }
    for id in [("42", 7), ("a:b c", 7)] {
        tuple(&pool, id).await?;
        print_claim(&pool, id).await?;
    }
    for id in [Kind::InvoicePaid, Kind::Renamed] {
        variant(&pool, &id).await?;
        print_claim(&pool, id).await?;
    }
    Ok(())
}
