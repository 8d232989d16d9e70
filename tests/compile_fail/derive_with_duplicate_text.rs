//! Two variants have the same text.

use idempotent_runtime::KeyPart;

#[derive(KeyPart)]
enum Kind {
    Created,
    #[key_part("created")]
    Made,
}

fn main() {}
