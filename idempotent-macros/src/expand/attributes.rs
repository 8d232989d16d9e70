//! Adapts the handler's other attributes to the generated functions.

use proc_macro2::Span;
use quote::ToTokens as _;
use syn::{Attribute, Meta, parse_quote_spanned};

use crate::syntax::contains_ident;

pub(super) fn is_doc_comment(attribute: &Attribute) -> bool {
    matches!(&attribute.meta, Meta::NameValue(doc) if doc.path.is_ident("doc"))
}

pub(super) fn is_lint_or_cfg(attribute: &Attribute) -> bool {
    is_one_of(attribute, &["allow", "expect", "warn", "deny", "forbid", "cfg"])
}

/// Matches tracing's `#[instrument]` under any path, also inside `cfg_attr`.
pub(super) fn is_instrument(attribute: &Attribute) -> bool {
    contains_ident(attribute.to_token_stream(), "instrument")
}

fn is_one_of(attribute: &Attribute, names: &[&str]) -> bool {
    names.iter().any(|name| attribute.path().is_ident(name))
}

/// A program may call only the handler, or only its batch function.
pub(super) fn allow_dead_code() -> Attribute {
    parse_quote_spanned!(Span::mixed_site()=> #[allow(dead_code)])
}

/// Turns `#[expect]` into `#[allow]`, for a copy of the function in which the lint may not fire.
pub(super) fn relax_expectations(attributes: &mut [Attribute]) {
    for attribute in attributes {
        if let Meta::List(list) = &attribute.meta
            && list.path.is_ident("expect")
        {
            let lints = &list.tokens;
            *attribute = parse_quote_spanned!(Span::mixed_site()=> #[allow(#lints)]);
        }
    }
}
