//! Constants, statics and unit structs whose names generated code could use for its variables.

#![allow(non_upper_case_globals, non_camel_case_types)]

use idempotent_runtime::{Claim, idempotent};
use sqlx::SqliteTransaction;

const claim: u8 = 1;
const claims: u8 = 1;
const first: u8 = 1;
const index: u8 = 1;
const result: u8 = 1;
static pool: u8 = 1;
static transaction: u8 = 1;
static tx: u8 = 1;
static value: u8 = 1;
struct entry;
struct messages;
struct outcomes;

#[idempotent(key = "{ids[0][1].to_string()}", batch(name = "in_batch", over = "ids"))]
async fn single(_: &mut SqliteTransaction<'_>, ids: &Vec<[u8; 2]>, #[claim] _own: &Claim) -> sqlx::Result<u8> {
    Ok(claim + claims + first + index + pool + transaction)
}

#[idempotent(key = "{id}", each = "id in ids", join)]
async fn items(_: &mut SqliteTransaction<'_>, ids: Vec<u8>) -> sqlx::Result<(outcomes, usize)> {
    Ok((outcomes, ids.len()))
}
