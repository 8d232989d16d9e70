//! Makes rustdoc show the signature that a reader expects, such as `pool` for the generated parameter `__pool`.
//!
//! The compiled function cannot use the plain name, which a constant or a static of the user's might have.

use proc_macro2::{Ident, Span, TokenStream};
use quote::{ToTokens as _, quote, quote_spanned};
use syn::{FnArg, Pat, PatType, ReturnType, parse_quote_spanned};

use super::attributes::is_built_in;
use crate::parse::Function;
use crate::syntax::block;

/// Returns `function` with the plain names under `cfg(doc)`, and the generated ones otherwise.
pub(super) fn with_plain_parameters(function: Function) -> TokenStream {
    if !function.signature.inputs.iter().any(|input| plain_name(input).is_some()) {
        function.into_token_stream()
    } else if function.attributes.iter().all(is_built_in) {
        with_both_parameters(function).into_token_stream()
    } else {
        // Another attribute macro would see both versions of a parameter, so each gets a function of its own.
        both(&function, &with_plain_names(function.clone()))
    }
}

/// Returns `function`, and under `cfg(doc)` a function in its place that has the plain names and returns `output`.
pub(super) fn with_output(function: &Function, output: ReturnType) -> TokenStream {
    let mut documented = with_plain_names(function.clone());
    documented.signature.output = output;
    // The real body would cost build time, and its type need not match.
    documented.body = block(quote!(::core::unreachable!()), Span::mixed_site());
    both(function, &documented)
}

fn both(compiled: &Function, documented: &Function) -> TokenStream {
    // The compiled one comes first, because rust-analyzer completes in the first copy of the body.
    quote_spanned!(Span::mixed_site()=> #[cfg(not(doc))] #compiled #[cfg(doc)] #documented)
}

/// Returns the name to show for a generated parameter.
fn plain_name(input: &FnArg) -> Option<Ident> {
    let FnArg::Typed(PatType { pat, .. }) = input else { return None };
    let Pat::Verbatim(name) = &**pat else { return None };
    match name.to_string().strip_prefix("__")? {
        plain @ ("pool" | "tx" | "messages") => Some(Ident::new(plain, Span::mixed_site())),
        _ => None,
    }
}

fn with_both_parameters(mut function: Function) -> Function {
    let span = Span::mixed_site();
    let mut statements = TokenStream::new();
    let inputs = &mut function.signature.inputs;
    for mut input in std::mem::take(inputs) {
        if let Some(plain) = plain_name(&input)
            && let FnArg::Typed(PatType { attrs, pat, ty, .. }) = &mut input
        {
            let location = syn::spanned::Spanned::span(pat);
            inputs.push(parse_quote_spanned!(span=> #(#attrs)* #[cfg(doc)] #plain: #ty));
            attrs.push(parse_quote_spanned!(span.located_at(location)=> #[cfg(not(doc))]));
            statements.extend(quote_spanned!(span=> #[cfg(doc)] let #pat = #plain;));
        }
        inputs.push(input);
    }
    prepend(function, &statements)
}

fn with_plain_names(mut function: Function) -> Function {
    let mut statements = TokenStream::new();
    for input in &mut function.signature.inputs {
        if let Some(plain) = plain_name(input)
            && let FnArg::Typed(PatType { pat, .. }) = input
        {
            statements.extend(quote_spanned!(Span::mixed_site()=> let #pat = #plain;));
            **pat = Pat::Verbatim(plain.into_token_stream());
        }
    }
    prepend(function, &statements)
}

/// Puts `statements` at the start of the body, after its `#![…]` attributes.
fn prepend(mut function: Function, statements: &TokenStream) -> Function {
    let (attributes, rest) = function.split_body();
    let rest = rest.stream();
    function.body = block(quote!(#(#attributes)* #statements #rest), function.body.span());
    function
}
