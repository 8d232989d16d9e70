//! The options that decide whether a handler finds the rows that it has stored, in the form that `migrate` records.

use std::time::Duration;

use sha2::{Digest as _, Sha256};

use crate::claim::retention_micros;
use crate::handler::Handler;
use crate::key::{shape, to_hex};

/// How much of a shape's SHA-256 is kept. Three digests and a crate's name must fit into a sender.
const DIGEST_BYTES: usize = 4;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Definition {
    pub(super) revision: i64,
    pub(super) shapes: Shapes,
    pub(super) retention_micros: i64,
}

/// The hexadecimal digest of each template's [`shape`]. An absent option has the empty shape.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shapes {
    pub(super) key: String,
    pub(super) sender: String,
    pub(super) entity: String,
}

impl Definition {
    pub(super) fn of(handler: &Handler) -> Self {
        let digest = |template| to_hex(&Sha256::digest(shape(template))[..DIGEST_BYTES]);
        Self {
            revision: handler.revision,
            shapes: Shapes { key: digest(handler.key), sender: digest(handler.sender), entity: digest(handler.entity) },
            retention_micros: retention_micros(handler.retention.map(Duration::from_secs)),
        }
    }
}
