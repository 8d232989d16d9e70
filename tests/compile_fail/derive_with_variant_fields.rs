//! Variants cannot have fields.

use idempotent_runtime::KeyPart;

#[derive(KeyPart)]
enum Kind {
    Created,
    Other(String),
}

fn main() {}
