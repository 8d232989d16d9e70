//! The attribute is on a struct.

use idempotent_runtime::idempotent;

#[idempotent(key = "{id}")]
struct Message {
    id: String,
}

fn main() {}
