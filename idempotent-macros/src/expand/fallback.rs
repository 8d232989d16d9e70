//! The function that is emitted beside a compile error.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens as _, quote_spanned};
use syn::{ReturnType, parse_quote};

use super::{attributes, batch, closure, signature};
use crate::syntax::{block, erase_impl_trait};
use crate::validate::{Handler, Options};

/// Emits a function that never runs. Its callers and its body see the types they expect, so the compiler adds no
/// follow-up errors and editors keep completing.
pub(crate) fn fallback(handler: &Handler, options: &Options) -> TokenStream {
    let span = Span::mixed_site();
    let mut function = handler.function.clone();
    // A parameter may be used only by a template.
    function.attributes.push(parse_quote!(#[allow(unused)]));
    if handler.result.is_none() {
        return function.into_token_stream();
    }

    let output = match &function.signature.output {
        ReturnType::Type(_, ty) => erase_impl_trait(ty),
        ReturnType::Default => parse_quote!(()),
    };
    let (inner_attributes, body) = function.split_body();
    let bind_claim = closure::bind_claim(handler);
    let bindings = closure::bindings(handler, options);
    let statements = quote_spanned! {span=>
        #(#inner_attributes)*
        let __claim = ::core::unreachable!();
        let __transaction = ::core::unreachable!();
        let __outcomes = ::core::unreachable!();
        #bind_claim
        #bindings
        let _ = async move {
            if let ::core::option::Option::Some(__result) = ::core::option::Option::None::<#output> {
                return __result;
            }
            #body
        };
        ::core::unreachable!()
    };
    attributes::remove_claim_from_skip(&mut function.attributes, handler);
    function.signature = signature::rewrite(handler, options);
    function.body = block(statements, body.span());

    let batch_function = options.batch.as_ref().map(|batch| {
        let visibility = &function.visibility;
        let signature = batch::signature(handler, options, batch);
        // It uses no parameter, and the program may call only the handler.
        quote_spanned!(span=> #[allow(unused)] #visibility #signature { ::core::unreachable!() })
    });
    quote_spanned!(span=> #function #batch_function)
}
