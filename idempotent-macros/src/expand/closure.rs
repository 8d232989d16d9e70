//! Wraps the user's body for the closure that the runtime calls, and binds the parameters that the runtime supplies.

use proc_macro2::{Group, Span, TokenStream};
use quote::quote_spanned;
use syn::PatType;
use syn::spanned::Spanned as _;

use crate::syntax::{block, erase_impl_trait, is_punct, last_segment, replace_lifetimes};
use crate::validate::{Each, Handler, MutableVariable, Options, Parameter};

/// Returns a block with `bindings` and the user's body, for an async closure or async block.
pub(super) fn wrap_body(handler: &Handler, bindings: &TokenStream, body: &Group) -> Group {
    let span = Span::mixed_site();
    let result = handler.result.as_ref().map(erase_impl_trait);
    // A `return` that never runs fixes the closure's type. A mismatch is then reported at the wrong value instead of
    // at the whole body.
    let typed_return = quote_spanned!(result_span(handler)=> return __result;);
    let label = needs_label(body).then(|| quote_spanned!(body.span()=> '_body:));
    let statements = quote_spanned! {span=>
        if let ::core::option::Option::Some(__result) = ::core::option::Option::None::<#result> {
            #typed_return
        }
        #bindings
        #label #body
    };
    block(statements, body.span())
}

/// `unused_braces` fires on an unlabelled block with a single expression, which may be all that `#[cfg]` leaves.
fn needs_label(body: &Group) -> bool {
    let contains = |char| body.stream().into_iter().any(|token| is_punct(&token, char));
    !contains(';') || contains('#')
}

/// Returns the span for generated code whose errors concern the return type, such as a missing `From<sqlx::Error>`.
pub(super) fn result_span(handler: &Handler) -> Span {
    let name = handler.result.as_ref().and_then(last_segment).map(|segment| &segment.ident);
    Span::mixed_site().located_at(name.span())
}

/// Declares the transaction, the new items of `each`, and the `mut` parameters for the body.
pub(super) fn bindings(handler: &Handler, options: &Options) -> TokenStream {
    let span = Span::mixed_site();
    let mut bindings = TokenStream::new();
    if let Some(transaction) = &handler.transaction {
        bindings.extend(bind(transaction, &quote_spanned!(span=> __transaction)));
    }
    if let Some(Each { items, parameter, .. }) = &options.each {
        let new_items = quote_spanned!(span=> __work.select_new(#items));
        let PatType { attrs, pat, .. } = &parameter.syntax;
        bindings.extend(quote_spanned!(span=> #(#attrs)* let #pat = #new_items;));
    }
    for MutableVariable { attributes, mutability, in_body, in_signature } in &handler.mutable_variables {
        bindings.extend(quote_spanned!(span=> #(#attributes)* let #mutability #in_body = { #in_signature };));
    }
    bindings
}

/// Declares the `#[claim]` parameter, if there is one.
pub(super) fn bind_claim(handler: &Handler) -> Option<TokenStream> {
    let claim = handler.claim.as_ref()?;
    let span = Span::mixed_site().located_at(claim.syntax.ty.span());
    Some(bind(claim, &quote_spanned!(span=> __claim)))
}

/// Turns a parameter into a `let`. The type annotation coerces a transaction to its connection where the user asked
/// for one. The braces stop Clippy from reporting that a binding such as `_tx` has no effect.
fn bind(parameter: &Parameter, value: &TokenStream) -> TokenStream {
    let PatType { attrs, pat, ty, .. } = &parameter.syntax;
    let ty = replace_lifetimes(ty, "'_");
    quote_spanned!(Span::mixed_site()=> #(#attrs)* let #pat: #ty = { #value };)
}
