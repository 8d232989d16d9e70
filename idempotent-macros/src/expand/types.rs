//! Tells the runtime the types of a call, if one definition of the handler may serve several.
//!
//! Only `Self` and the types that the message's identity is read from count. A handler that is generic over its database
//! or a client processes the same messages with each.

use proc_macro2::{Ident, Span, TokenStream, TokenTree};
use quote::{ToTokens as _, quote_spanned};
use syn::{Signature, Visibility};

use crate::parse::Template;
use crate::syntax::{contains_ident, is_primitive, is_punct, referent};
use crate::validate::{Handler, Options};

/// Wraps the expression `claim` in the runtime's check, unless the handler certainly has only one set of types.
pub(super) fn check(claim: TokenStream, handler: &Handler, options: &Options) -> TokenStream {
    let has_self = has_self(handler);
    // The methods of a trait have no visibility.
    let may_be_default_method = has_self && matches!(handler.function.visibility, Visibility::Inherited);
    let mut messages = message_variables(options);
    messages.retain(|name| {
        let items = options.each.as_ref().filter(|each| each.item == **name).map(|each| &each.items);
        let variable = handler.variables.iter().find(|variable| variable.name == *items.unwrap_or(name));
        variable.is_some_and(|variable| {
            !is_primitive(referent(&variable.ty))
                && (has_self || may_be_generic(variable.ty.to_token_stream(), &handler.function.signature))
        })
    });
    if messages.is_empty() && !may_be_default_method {
        return claim;
    }

    let span = Span::mixed_site();
    let runtime = &options.runtime;
    let implementor = if may_be_default_method {
        quote_spanned!(span=> Some(#runtime::__private::type_name::<Self>()))
    } else {
        quote_spanned!(span=> None)
    };
    let has_compound_key = options.key.iter().chain(options.entity()).any(|template| template.fields.len() > 1);
    // The types come first, because a template may move its variable.
    quote_spanned! {span=>
        #runtime::__private::check_types(#runtime::__private::Types {
            implementor: ::core::option::Option::#implementor,
            messages: &[#(#runtime::__private::type_name_of_val(&#messages)),*],
            has_compound_key: #has_compound_key,
        }, #claim)
    }
}

/// Returns the variables that the key, entity and fingerprint read.
fn message_variables(options: &Options) -> Vec<&Ident> {
    let templates = [options.key.as_ref(), options.entity(), options.fingerprint.as_ref()];
    let mut names = Vec::new();
    for field in templates.into_iter().flatten().flat_map(|template: &Template| &template.fields) {
        if !names.contains(&&field.root) {
            names.push(&field.root);
        }
    }
    // Beside another variable, `self` is a service and not the message.
    if names.len() > 1 {
        names.retain(|name| *name != "self");
    }
    names
}

/// Returns whether `Self` certainly exists. An associated function that does not use it is the same for every type.
fn has_self(handler: &Handler) -> bool {
    let signature = &handler.function.signature;
    let body = without_macro_input(handler.function.body.stream());
    let in_body = |name| contains_ident(body.clone(), name);
    signature.receiver().is_some()
        || handler.variables.iter().any(|variable| contains_ident(variable.ty.to_token_stream(), "Self"))
        // `Self` may also belong to an item that the body declares.
        || (in_body("Self") && !["impl", "trait", "struct", "enum", "union", "macro_rules"].into_iter().any(in_body))
}

/// Flattens `tokens`, and leaves out the input of macros, where a word can mean anything.
fn without_macro_input(tokens: TokenStream) -> TokenStream {
    let mut kept = TokenStream::new();
    let mut follows_bang = false;
    for token in tokens {
        match &token {
            TokenTree::Group(_) if follows_bang => {}
            TokenTree::Group(group) => kept.extend(without_macro_input(group.stream())),
            _ => token.to_tokens(&mut kept),
        }
        follows_bang = is_punct(&token, '!');
    }
    kept
}

/// The parameters of an enclosing `impl` are out of sight, so a name of one letter counts as one.
fn may_be_generic(ty: TokenStream, signature: &Signature) -> bool {
    ty.into_iter().any(|token| match token {
        TokenTree::Group(group) => may_be_generic(group.stream(), signature),
        TokenTree::Ident(name) => {
            let text = name.to_string();
            text == "impl"
                || (text.len() == 1 && text.starts_with(char::is_uppercase))
                || signature.generics.type_params().any(|parameter| parameter.ident == name)
        }
        _ => false,
    })
}
