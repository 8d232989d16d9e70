//! Moves a body into a function of its own, so that a handler and its batch function share the statics in it.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens as _, format_ident, quote_spanned};
use syn::{FnArg, GenericParam, Pat, Visibility, parse_quote_spanned};

use super::{attributes, signature};
use crate::conditional::conditions;
use crate::parse::Function;
use crate::syntax::{block, contains_ident, replace_lifetimes};
use crate::validate::Handler;

/// Returns a private function with the body of `function`, and replaces that body with a call to it.
pub(super) fn extract(function: &mut Function, handler: &Handler) -> Function {
    let span = Span::mixed_site();
    attributes::relax_expectations(&mut function.attributes);

    let mut shared = function.clone();
    shared.visibility = Visibility::Inherited;
    shared.signature.ident = format_ident!("__{}_with_statics", function.signature.ident);
    shared.attributes.retain(attributes::is_lint_or_cfg);
    shared.attributes.push(parse_quote_spanned!(span=> #[doc(hidden)]));
    // A parameter may be used only by a template, and the body need not await anything.
    shared.attributes.push(parse_quote_spanned!(span=> #[allow(unused_variables, clippy::unused_async)]));
    // The transaction and the claim do not live as long as the lifetimes that the caller chooses.
    for supplied in handler.transaction.iter().chain(&handler.claim) {
        if let FnArg::Typed(parameter) = &mut shared.signature.inputs[supplied.index] {
            *parameter.ty = replace_lifetimes(&parameter.ty, "'_");
        }
    }
    signature::remove_unused_lifetimes(&mut shared.signature, handler);

    // The handler now only passes its parameters on, including those that are `mut` or named like `_tx`.
    function.attributes.push(parse_quote_spanned!(span=> #[allow(unused_mut, clippy::used_underscore_binding)]));
    function.body = block(call(&shared), function.body.span());
    shared
}

fn call(function: &Function) -> TokenStream {
    let span = Span::mixed_site();
    let signature = &function.signature;
    let prefix = is_associated(function).then(|| quote_spanned!(span=> Self::));
    let name = &signature.ident;
    let generics = signature.generics.params.iter().filter_map(|parameter| match parameter {
        GenericParam::Type(parameter) => Some(&parameter.ident),
        GenericParam::Const(parameter) => Some(&parameter.ident),
        GenericParam::Lifetime(_) => None,
    });
    let arguments = signature.inputs.iter().map(argument);
    quote_spanned!(span=> #prefix #name::<#(#generics),*>(#(#arguments),*).await)
}

/// Returns whether the function is certainly inside an `impl` or a trait.
fn is_associated(function: &Function) -> bool {
    let in_body = |name| contains_ident(function.body.stream(), name);
    // In an item that the body declares, `Self` refers to that item.
    let declares_self = ["impl", "trait", "struct", "enum"].into_iter().any(in_body);
    function.signature.receiver().is_some()
        || contains_ident(function.signature.to_token_stream(), "Self")
        || (in_body("Self") && !declares_self)
}

fn argument(input: &FnArg) -> Option<TokenStream> {
    match input {
        FnArg::Receiver(receiver) => Some(receiver.self_token.to_token_stream()),
        FnArg::Typed(parameter) => {
            // Validation rejects every other pattern.
            let Pat::Ident(pattern) = &*parameter.pat else { return None };
            let name = &pattern.ident;
            let conditions = conditions(&parameter.attrs);
            Some(quote_spanned!(Span::mixed_site()=> #(#conditions)* #name))
        }
    }
}
