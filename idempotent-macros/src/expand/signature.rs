//! Generates the signature that callers see.

use proc_macro2::{Ident, Span, TokenStream};
use quote::{ToTokens as _, format_ident, quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{FnArg, GenericParam, Lifetime, Pat, ReturnType, Signature, Token, Type};

use super::attributes::names_parameter;
use crate::runtime::Runtime;
use crate::syntax::{ok_type, referent, replace_lifetimes, shadowable, type_arguments};
use crate::validate::{Each, Handler, Options, pool_name};

/// Replaces the transaction with a pool unless the handler joins it, removes the claim, and wraps the return value.
pub(super) fn rewrite(handler: &Handler, options: &Options) -> Signature {
    let mut signature = handler.function.signature.clone();
    signature.asyncness.get_or_insert(Token![async](Span::mixed_site()));
    signature.inputs.clone_from(&handler.inputs);

    if let Some(result) = &handler.result {
        let arrow = Token![->](Span::mixed_site().located_at(result.span()));
        signature.output = ReturnType::Type(arrow, Box::new(wrap_result(result, options)));
    }
    if let Some(transaction) = &handler.transaction
        && let FnArg::Typed(parameter) = &mut signature.inputs[transaction.index]
    {
        parameter.attrs.clear();
        *parameter.pat = Pat::Verbatim(database_name(handler, options).into_token_stream());
        if !options.join {
            *parameter.ty = Type::Verbatim(pool_type(&parameter.ty, &options.runtime));
        }
    }
    if let Some(Each { items, parameter, .. }) = &options.each
        && let FnArg::Typed(parameter) = &mut signature.inputs[parameter.index]
    {
        *parameter.pat = Pat::Verbatim(items.to_token_stream());
    }
    if let Some(claim) = &handler.claim {
        let inputs = signature.inputs.into_iter().enumerate();
        signature.inputs = inputs.filter(|(index, _)| *index != claim.index).map(|(_, input)| input).collect();
    }
    remove_unused_lifetimes(&mut signature, handler);
    signature
}

/// Returns the name of the parameter that takes the pool, or with `join` the caller's transaction.
pub(super) fn database_name(handler: &Handler, options: &Options) -> Option<Ident> {
    let transaction = handler.transaction.as_ref()?;
    let span = Span::mixed_site().located_at(transaction.syntax.pat.span());
    // An attribute such as `#[instrument(skip(tx))]` must still find the parameter that it names.
    let is_mentioned = |name: &str| names_parameter(&handler.function.attributes, name);
    Some(match transaction.name() {
        Some(name) if is_mentioned(&name.to_string()) => shadowable(name),
        Some(name) if options.join => {
            let mut name = name.clone();
            name.set_span(span);
            name
        }
        _ if is_mentioned("pool") => Ident::new("pool", span),
        _ if options.join => Ident::new("__tx", span),
        _ => Ident::new("__pool", span),
    })
}

/// Names the pool type directly where possible, because it appears in the user's documentation.
fn pool_type(transaction: &Type, runtime: &Runtime) -> TokenStream {
    let mut ty = replace_lifetimes(referent(transaction), "'static");
    let span = Span::mixed_site().located_at(ty.span());
    let runtime = runtime.located_at(span);
    let pool = match (pool_name(&ty), type_arguments(&mut ty).pop()) {
        (Some("Pool"), Some(database)) => quote_spanned!(span=> Pool<#database>),
        (Some("Pool") | None, _) => return quote_spanned!(span=> &#runtime::__private::PoolOf<#ty>),
        (Some(pool), _) => Ident::new(pool, span).into_token_stream(),
    };
    // With the span of the user's `&`, the compiler suggests a missing lifetime in the right place.
    let ampersand = Token![&](span.located_at(transaction.span()));
    quote_spanned!(span=> #ampersand #runtime::__private::#pool)
}

/// Turns `Result<T, E>` into `Result<Outcome<T>, E>`, or into `Result<Batch<T>, E>` for `each`.
fn wrap_result(result: &Type, options: &Options) -> Type {
    let span = Span::mixed_site().located_at(result.span());
    let runtime = options.runtime.located_at(span);
    let wrapper = Ident::new(if options.has_each { "Batch" } else { "Outcome" }, span);
    let mut output = result.clone();
    if let Some(value) = ok_type(&mut output) {
        *value = Type::Verbatim(quote_spanned!(span=> #runtime::#wrapper<#value>));
        return output;
    }
    let alias = format_ident!("With{wrapper}", span = span);
    Type::Verbatim(quote_spanned!(span=> #runtime::__private::#alias<#result>))
}

/// Removes the lifetime parameters that only the transaction and the claim used.
pub(super) fn remove_unused_lifetimes(signature: &mut Signature, handler: &Handler) {
    let replaced = handler.transaction.iter().chain(&handler.claim).map(|parameter| &parameter.syntax.ty);
    let replaced = quote!(#(#replaced)*);
    let body = &handler.function.body;
    // Removing `'db: 'tx` can leave `'tx` unused, so this takes up to one pass for each lifetime.
    for _ in 0..signature.generics.lifetimes().count() {
        let remaining = quote!(#signature #body);
        signature.generics.params.retain(|parameter| {
            let GenericParam::Lifetime(parameter) = parameter else { return true };
            let is_only_declared = count_lifetime(&remaining, &parameter.lifetime) == 1;
            !is_only_declared || count_lifetime(&replaced, &parameter.lifetime) == 0
        });
    }
}

pub(super) fn count_lifetime(tokens: &TokenStream, lifetime: &Lifetime) -> usize {
    let name = lifetime.to_string();
    let is_separator = |char: char| !char.is_alphanumeric() && char != '_' && char != '\'';
    tokens.to_string().split(is_separator).filter(|word| *word == name).count()
}
