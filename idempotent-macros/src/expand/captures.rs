//! Keeps the handler's owned arguments alive until after the commit, as a hand-written function does.
//!
//! A `move` closure would drop them when the body ends, and so release a lock guard before `COMMIT`. Without `move`, the
//! closure takes only what the body moves, and borrows the rest. A shared borrow would need `Sync` for the future to be
//! `Send`, so the closure first borrows each argument mutably, which needs only `Send`.

use proc_macro2::{Group, Ident, Span, TokenStream};
use quote::{ToTokens as _, quote_spanned};
use syn::{FnArg, Pat, Signature, Token, Type};

use super::closure;
use super::signature::count_lifetime;
use crate::parse::Step;
use crate::syntax::{
    contains_ident, is_mutable_reference, is_primitive, is_shared_reference, mentions_variable, referent,
};
use crate::validate::{Each, Handler, Options, Variable};

/// The statements that a closure without `move` needs.
#[derive(Default)]
pub(super) struct Captures {
    pub(super) before_closure: TokenStream,
    /// These replace `closure::bindings`.
    pub(super) in_closure: TokenStream,
}

/// Makes the owned parameters of `signature` mutable. Returns `None` if the closure should be `move`.
pub(super) fn borrow_arguments(
    signature: &mut Signature,
    body: &Group,
    handler: &Handler,
    options: &Options,
) -> Option<Captures> {
    // With `join`, the caller commits after the handler has returned.
    if options.join || !handler.variables.iter().any(is_owned) {
        return None;
    }

    let mut captures = Captures { in_closure: closure::bind_transaction(handler), ..Captures::default() };
    for variable in &handler.variables {
        // Capturing an argument that the body does not use would hide the `unused_variables` warning.
        let is_used = mentions_variable(body.stream(), &variable.name);
        if let Some(each) = options.each.as_ref().filter(|each| each.items == variable.name) {
            captures.filter_items(each, variable, is_used, options);
        } else if variable.declared_mut.is_some() && (!is_owned(variable) || holds_references(variable)) {
            captures.in_closure.extend(closure::rebind(variable));
        } else if is_owned(variable) {
            captures.before_closure.extend(closure::rebind(variable));
            // What a template has moved a part of cannot be borrowed as a whole.
            if is_used && !is_moved_by_template(variable, options) {
                captures.borrow_mutably(variable, signature);
                if may_lend(variable, handler) {
                    captures.take(variable);
                }
            }
        } else if is_used && is_mutable_reference(&variable.ty) {
            captures.take(variable);
        }
    }
    Some(captures)
}

impl Captures {
    fn borrow_mutably(&mut self, variable: &Variable, signature: &mut Signature) {
        let span = Span::mixed_site();
        let (name, conditions) = (variable.name_in_body(), &variable.conditions);
        if variable.declared_mut.is_none() {
            if variable.is_whole_parameter {
                make_mutable(signature, name);
            } else {
                // `mut` is not allowed everywhere in a pattern.
                self.before_closure.extend(quote_spanned!(span=> #(#conditions)* let mut #name = { #name };));
            }
        }
        self.in_closure.extend(quote_spanned!(span=> #(#conditions)* let _ = &mut #name;));
    }

    /// Makes the closure own the variable, with a move that never runs, so that a result can borrow through it.
    fn take(&mut self, variable: &Variable) {
        let (name, conditions) = (variable.name_in_body(), &variable.conditions);
        self.in_closure.extend(quote_spanned! {Span::mixed_site()=>
            #(#conditions)* { if false { let _ = { #name }; ::core::unreachable!() } };
        });
    }

    /// Filters the `Vec` of `each` in place, so that it too stays outside the closure.
    fn filter_items(&mut self, each: &Each, variable: &Variable, is_used: bool, options: &Options) {
        if !is_used {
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

/// The type of a variable inside a pattern is unknown, so it counts as owned.
fn is_owned(variable: &Variable) -> bool {
    let ty = &variable.ty;
    let is_plain = is_shared_reference(ty) || is_mutable_reference(ty) || is_primitive(ty);
    // A unit struct in a pattern looks like a variable.
    let is_unit_struct = variable.name.to_string().starts_with(char::is_uppercase);
    !(is_unit_struct || (variable.is_whole_parameter && is_plain))
}

/// Matches `event` in `"{event.id.unwrap_or_default()}"`. Only a method's name can tell that it takes `self` by value.
fn is_moved_by_template(variable: &Variable, options: &Options) -> bool {
    options.fields_of(&variable.name).any(|field| {
        let Some(Step::Call(method)) = field.first_operation() else { return false };
        let name = method.to_string();
        matches!(name.split('_').next(), Some("into" | "unwrap")) || name == "ok" || name == "flatten"
    })
}

/// Matches types such as `Option<&str>` and `Vec<&str>`, in which the body may store a reference to its own variables.
/// A type with a lifetime argument or a second component may hold a guard.
fn holds_references(variable: &Variable) -> bool {
    let ty = text(&variable.ty);
    variable.is_whole_parameter && ty.contains("<&") && !ty.contains("<'") && !ty.contains(',')
}

/// Returns whether the body may hand out a borrow through a mutable reference in `variable`, as in `Buffer<'a>`. Such a
/// borrow can outlive the closure only if the closure owns the variable.
fn may_lend(variable: &Variable, handler: &Handler) -> bool {
    let ty = variable.ty.to_token_stream();
    let result = handler.result.as_ref().map(text).unwrap_or_default();
    let may_hold_borrow = text(&variable.ty).contains(['&', '\'']) || contains_ident(ty.clone(), "Self");
    let result_may_borrow = result.contains(['&', '\'']) || contains_ident(handler.result.to_token_stream(), "impl");
    let rebuilds_self = variable.name == "self" && result.replace("Self::", "").contains("Self");

    let outputs = handler.variables.iter().filter(|other| is_mutable_reference(&other.ty));
    let outputs = outputs.map(|output| referent(&output.ty).to_token_stream()).collect();
    let mut lifetimes = handler.function.signature.generics.lifetimes().map(|parameter| &parameter.lifetime);
    let may_be_stored = lifetimes.any(|name| count_lifetime(&ty, name) > 0 && count_lifetime(&outputs, name) > 0);

    (may_hold_borrow && result_may_borrow) || rebuilds_self || may_be_stored
}

/// Returns a type without its spaces and its `'static` borrows.
fn text(ty: &Type) -> String {
    ty.to_token_stream().to_string().replace(' ', "").replace("&'static", "").replace("'static", "")
}

fn make_mutable(signature: &mut Signature, name: &Ident) {
    for input in &mut signature.inputs {
        match input {
            // `#[instrument]` refers to `self` with the hygiene of the receiver's first token.
            FnArg::Receiver(receiver) if name == "self" => receiver.mutability = Some(Token![mut](name.span())),
            FnArg::Receiver(_) => {}
            FnArg::Typed(parameter) => {
                if let Pat::Ident(pattern) = &mut *parameter.pat
                    && pattern.ident == *name
                {
                    // `#[cfg]` may select a parameter of this name that needs no `mut`. With this span, it gets no warning.
                    pattern.mutability = Some(Token![mut](Span::call_site().located_at(name.span())));
                }
            }
        }
    }
}
