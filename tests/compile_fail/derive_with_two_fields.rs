//! A struct must have exactly one field.

use idempotent_runtime::KeyPart;

#[derive(KeyPart)]
struct Id(u64, u64);

fn main() {}
