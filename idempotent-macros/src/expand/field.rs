//! Generates the expression that reads a field of the message.

use proc_macro2::TokenStream;
use quote::quote_spanned;

use crate::parse::{Field, Step};

/// Returns a reference to the field's value.
pub(super) fn reference(field: &Field) -> TokenStream {
    let Field { root, steps, span, .. } = field;
    let steps = steps.iter().map(|step| match step {
        Step::Member(member) => quote_spanned!(*span=> .#member),
        Step::Call(method) => quote_spanned!(*span=> .#method()),
    });
    quote_spanned!(*span=> &#root #(#steps)*)
}
