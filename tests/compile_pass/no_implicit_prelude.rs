//! The generated code does not rely on the prelude.

#![no_implicit_prelude]

#[derive(::idempotent_runtime::KeyPart)]
pub struct Id(u64);

#[derive(::idempotent_runtime::KeyPart)]
pub enum Kind {
    #[key_part("a")]
    A,
}

type Tx<'a> = ::sqlx::SqliteTransaction<'a>;
type Answer = ::std::result::Result<(), ::sqlx::Error>;

/// A handler.
#[::idempotent_runtime::idempotent(key = "{id}:{kind}", sender = "{sender}")]
pub async fn handler(
    tx: &mut ::sqlx::SqliteTransaction<'_>,
    id: &Id,
    kind: Kind,
    sender: ::std::option::Option<&str>,
    #[claim] claim: &::idempotent_runtime::Claim,
) -> ::std::result::Result<u64, ::sqlx::Error> {
    ::sqlx::query("SELECT 1").execute(&mut **tx).await?;
    ::std::result::Result::Ok(claim.idempotency_key("a").len() as u64)
}

#[::idempotent_runtime::idempotent(key = "{id}")]
async fn aliases(#[tx] _tx: &mut Tx<'_>, id: &Id) -> Answer {
    ::std::result::Result::Ok(())
}

async fn callers(pool: &::sqlx::SqlitePool) -> ::std::result::Result<(), ::sqlx::Error> {
    handler(pool, &Id(1), Kind::A, ::std::option::Option::None).await?;
    aliases(pool, &Id(1)).await?;
    ::std::result::Result::Ok(())
}

/// The rules have to ask for the types of `shop` and `flags`.
#[::idempotent_runtime::idempotent(key = "{id}", sender = "shop", each = "id in ids")]
async fn probed(_tx: &mut ::sqlx::SqliteTransaction<'_>, ids: ::std::vec::Vec<u8>, shop: (), flags: &[u8]) -> Answer {
    let _ = (ids, shop, flags[0]);
    ::std::result::Result::Ok(())
}
