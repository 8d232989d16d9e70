//! Generates the code. `tests/expand` in the repository shows the output for typical handlers.

mod claim;
mod closure;
mod docs;
mod fallback;
mod field;
mod function;
mod signature;

use proc_macro2::TokenStream;
use quote::ToTokens as _;

pub(crate) use self::fallback::fallback;
use crate::validate::{Handler, Options};

/// Expands a handler that passed validation.
pub(crate) fn handler(handler: &Handler, options: &Options, source_hash: u64) -> TokenStream {
    function::expand(handler, options, source_hash).into_token_stream()
}
