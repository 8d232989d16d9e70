//! Generates the code. `tests/expand` in the repository shows the output for typical handlers.
//!
//! Generated variables have mixed-site hygiene, which hides them from the user's code. Their names also start with `__`,
//! because hygiene does not stop a pattern from resolving to a constant, static or unit struct of the same name.

mod attributes;
mod batch;
mod claim;
mod closure;
mod docs;
mod fallback;
mod field;
mod function;
mod shared_body;
mod signature;

use proc_macro2::TokenStream;
use quote::quote;

pub(crate) use self::fallback::fallback;
use crate::validate::{Handler, Options};

/// Expands a handler that passed validation.
pub(crate) fn handler(handler: &Handler, options: &Options, source_hash: u64) -> TokenStream {
    let mut source = handler.function.clone();
    let batch = options.batch.as_ref();
    let shared_body = batch.filter(|batch| batch.shares_body).map(|_| shared_body::extract(&mut source, handler));
    let batch_function = batch.map(|batch| batch::expand(source.clone(), handler, options, batch));
    let function = function::expand(source, handler, options, source_hash);
    quote!(#function #batch_function #shared_body)
}
