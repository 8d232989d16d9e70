//! Keeps the handler's owned arguments alive until after the commit, as a hand-written function does.
//!
//! A `move` closure would drop them when the body ends, and so release a lock guard before `COMMIT`. Without `move`, the
//! closure takes only what the body moves, and borrows the rest. A shared borrow would need `Sync` for the future to be
//! `Send`, so the closure first borrows each argument mutably, which needs only `Send`.

use proc_macro2::{Delimiter, Ident, Spacing, Span, TokenStream, TokenTree};
use quote::{ToTokens as _, quote_spanned};
use syn::ext::IdentExt as _;
use syn::{FnArg, Pat, Signature, Token, Type};

use super::closure;
use crate::syntax::{contains_ident, is_mutable_reference, is_primitive, is_punct, is_shared_reference, last_segment};
use crate::validate::{Each, Handler, Options, Variable};

/// The statements that a closure without `move` needs.
#[derive(Default)]
pub(super) struct Captures {
    pub(super) before_closure: TokenStream,
    /// These replace `closure::bindings`.
    pub(super) in_closure: TokenStream,
}

/// What the body does with a variable, as far as its tokens show.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Usage {
    Unused,
    /// It only moves or copies fields. Borrowing the whole would make the closure take the other fields too.
    TakesFields,
    Other,
}

/// Makes the owned parameters of `signature` mutable. Returns `None` if the closure should be `move`.
pub(super) fn borrow_arguments(signature: &mut Signature, handler: &Handler, options: &Options) -> Option<Captures> {
    let usage = |variable: &Variable| find_usage(handler.function.body.stream(), &variable.name, false);
    let is_at_risk = |variable: &Variable| {
        is_owned(variable) && (variable.declared_mut.is_some() || usage(variable) != Usage::Unused)
    };
    // With `join`, the caller commits after the handler has returned.
    if options.join || !handler.variables.iter().any(is_at_risk) || result_may_borrow(handler) {
        return None;
    }

    let span = Span::mixed_site();
    let mut captures = Captures { in_closure: closure::bind_transaction(handler), ..Captures::default() };
    for variable in &handler.variables {
        let Variable { name, conditions, .. } = variable;
        let usage = usage(variable);
        if let Some(each) = options.each.as_ref().filter(|each| each.items == *name) {
            captures.filter_items(each, variable, usage, options);
        } else if is_owned(variable) {
            captures.borrow_owned(variable, usage, signature);
        } else if variable.declared_mut.is_some() {
            captures.in_closure.extend(closure::rebind(variable));
        } else if is_mutable_reference(&variable.ty) && usage != Usage::Unused {
            // A move that never runs makes the closure take the reference itself, so that a result can borrow from it.
            let force_move = quote_spanned!(span=> if false { let _ = { #name }; ::core::unreachable!() });
            captures.in_closure.extend(quote_spanned!(span=> #(#conditions)* { #force_move };));
        }
    }
    Some(captures)
}

impl Captures {
    fn borrow_owned(&mut self, variable: &Variable, usage: Usage, signature: &mut Signature) {
        let span = Span::mixed_site();
        let (name, conditions) = (variable.name_in_body(), &variable.conditions);
        self.before_closure.extend(closure::rebind(variable));
        if usage == Usage::Unused {
            return;
        }
        if variable.declared_mut.is_none() {
            if variable.is_whole_parameter {
                make_mutable(signature, name);
            } else {
                // `mut` is not allowed everywhere in a pattern.
                self.before_closure.extend(quote_spanned!(span=> #(#conditions)* let mut #name = { #name };));
            }
        }
        let borrow = quote_spanned!(span=> #(#conditions)* let _ = &mut #name;);
        // In a generic type, a field that is only copied may lack `Sync`, or lie behind a `Deref`.
        let is_plain = last_segment(&variable.ty).is_some_and(|segment| segment.arguments.is_empty());
        if usage == Usage::TakesFields && is_plain {
            self.in_closure.extend(before_edition_2021(&borrow, name.span()));
        } else {
            self.in_closure.extend(borrow);
        }
    }

    /// Filters the `Vec` of `each` in place, so that it too stays outside the closure.
    fn filter_items(&mut self, each: &Each, variable: &Variable, usage: Usage, options: &Options) {
        if usage == Usage::Unused {
            self.in_closure.extend(closure::bind_items(each));
            self.in_closure.extend(closure::rebind(variable));
            return;
        }
        let span = Span::mixed_site();
        let (runtime, items, name) = (&options.runtime, &each.items, variable.name_in_body());
        self.before_closure.extend(quote_spanned!(span=> let mut #name = { #items };));
        self.in_closure.extend(quote_spanned!(span=> #runtime::__private::retain_new(__work, &mut #name);));
    }
}

/// Keeps a statement only in the editions whose closures capture a whole variable when they use one of its fields.
///
/// A procedural macro cannot ask for the edition. But the `pat` fragment changed in the same one, and has matched
/// alternatives since. A macro whose definition has the user's span follows the user's edition.
fn before_edition_2021(statement: &TokenStream, user_span: Span) -> TokenStream {
    let definition = quote_spanned! {user_span=>
        macro_rules! __before_edition_2021 {
            ($pattern:pat) => {};
            (_ | _) => { #statement };
        }
    };
    let call = quote_spanned!(user_span=> __before_edition_2021!(_ | _););
    quote_spanned!(Span::mixed_site()=> { #definition #call };)
}

/// The type of a variable inside a pattern is unknown, so it counts as owned.
fn is_owned(variable: &Variable) -> bool {
    let ty = &variable.ty;
    if variable.is_whole_parameter {
        !is_shared_reference(ty) && !is_mutable_reference(ty) && !is_primitive(ty)
    } else {
        // A unit struct in a pattern looks like a variable.
        !variable.name.to_string().starts_with(char::is_uppercase)
    }
}

/// The result can borrow through an owned argument such as `Buffer<'a>` only if the closure owns that argument.
fn result_may_borrow(handler: &Handler) -> bool {
    let has_lifetime = |ty: &Type| {
        let text = ty.to_token_stream().to_string().replace(' ', "");
        text.replace("&'static", "").replace("'static", "").contains(['&', '\''])
    };
    let may_lend = |variable: &Variable| {
        is_owned(variable) && (has_lifetime(&variable.ty) || contains_ident(variable.ty.to_token_stream(), "Self"))
    };
    let may_borrow = |result: &Type| has_lifetime(result) || contains_ident(result.to_token_stream(), "impl");
    handler.result.as_ref().is_some_and(may_borrow) && handler.variables.iter().any(may_lend)
}

fn make_mutable(signature: &mut Signature, name: &Ident) {
    for input in &mut signature.inputs {
        let mutability = match input {
            FnArg::Receiver(receiver) if name == "self" => &mut receiver.mutability,
            FnArg::Typed(parameter) => match &mut *parameter.pat {
                Pat::Ident(pattern) if pattern.ident == *name => &mut pattern.mutability,
                _ => continue,
            },
            FnArg::Receiver(_) => continue,
        };
        // With the macro's span, an edition that does not need the `mut` does not warn about it.
        mutability.get_or_insert(Token![mut](Span::mixed_site().located_at(name.span())));
    }
}

fn find_usage(tokens: TokenStream, name: &Ident, in_macro: bool) -> Usage {
    let tokens = tokens.into_iter().collect::<Vec<_>>();
    let usages = tokens.iter().enumerate().map(|(index, token)| match (&tokens[..index], token) {
        ([.., TokenTree::Ident(_), bang], TokenTree::Group(group)) if is_punct(bang, '!') => {
            find_usage(group.stream(), name, true)
        }
        (_, TokenTree::Group(group)) => find_usage(group.stream(), name, in_macro),
        (_, TokenTree::Literal(text)) if in_macro && is_in_format_string(&text.to_string(), name) => Usage::Other,
        (_, TokenTree::Ident(ident)) if ident.unraw() != name.unraw() => Usage::Unused,
        // A field with the same name.
        ([.., other, dot], TokenTree::Ident(_)) if is_punct(dot, '.') && !is_punct(other, '.') => Usage::Unused,
        // A macro such as `format!` borrows its arguments.
        (before, TokenTree::Ident(_)) if !in_macro && takes_field(before, &tokens[index + 1..]) => Usage::TakesFields,
        (_, TokenTree::Ident(_)) => Usage::Other,
        _ => Usage::Unused,
    });
    usages.max().unwrap_or(Usage::Unused)
}

fn is_in_format_string(text: &str, name: &Ident) -> bool {
    let name = name.unraw();
    text.contains(&format!("{{{name}")) || text.contains(&format!("{name}$"))
}

/// Matches the tokens around `job` in `send(job.payload)` and `job.payload.into_bytes()`, but not in `&job.payload`.
fn takes_field(before: &[TokenTree], mut after: &[TokenTree]) -> bool {
    let is_loop = matches!(before.last(), Some(TokenTree::Ident(word)) if word == "in");
    let starts_value = match before {
        // The end of a comparison, which borrows.
        [.., TokenTree::Punct(first), TokenTree::Punct(_)] if first.spacing() == Spacing::Joint => false,
        [.., last] => is_loop || [',', ':', '='].into_iter().any(|char| is_punct(last, char)),
        [] => true,
    };
    if !starts_value {
        return false;
    }
    let mut has_field = false;
    while let [dot, member, rest @ ..] = after
        && is_punct(dot, '.')
    {
        if matches!(rest.first(), Some(TokenTree::Group(group)) if group.delimiter() == Delimiter::Parenthesis) {
            return has_field && member.to_string().starts_with("into");
        }
        has_field = true;
        after = rest;
    }
    has_field
        && match after.first() {
            Some(TokenTree::Group(group)) => is_loop && group.delimiter() == Delimiter::Brace,
            Some(next) => is_punct(next, ',') || is_punct(next, ';'),
            None => true,
        }
}
