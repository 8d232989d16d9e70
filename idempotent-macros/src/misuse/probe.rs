//! Puts probes into a body, in the two ways that cannot change whether correct code compiles or what it does.
//!
//! A value that the code moves anyway passes through its probe. A variable is named a second time, in a branch that
//! never runs.

use proc_macro2::{Ident, Span, TokenStream};
use quote::{ToTokens as _, quote_spanned};
use syn::{Expr, UnOp};

use super::origin::{Origin, Variables, is_static};
use crate::parse::Rule;
use crate::syntax::is_punct;

/// What a probe needs to know about the place where it would stand.
#[derive(Default)]
pub(super) struct Probes {
    /// The rules that get no probe.
    pub(super) allowed: Vec<Rule>,
    pub(super) variables: Variables,
    /// Whether this is inside a closure, or an async block without `move`. A second mention of a variable could change
    /// what that captures.
    pub(super) infers_captures: bool,
    pub(super) count: usize,
}

impl Probes {
    /// Passes `value` through the probe's method for `rule`. An error underlines `span`.
    pub(super) fn wrap(&mut self, value: &mut Expr, rule: Rule, span: Span) {
        if self.allowed.contains(&rule) {
            return;
        }
        let method = Ident::new(rule.name(), span);
        *value = Expr::Verbatim(quote_spanned!(span=> __probe(#value).#method()));
        self.count += 1;
    }

    /// Probes the receiver of `call`, and `argument` if its type is declared.
    ///
    /// The call must be awaited at once. Then no type is expected of it and it is not in a constant, so it can be wrapped.
    pub(super) fn awaited_call(&mut self, call: &mut Expr, argument: Option<&Expr>, rule: Rule, span: Span) {
        if self.allowed.contains(&rule) {
            return;
        }
        let mut pointers = Vec::new();
        let declared = |value: &&Expr| self.variables.origin(value) == Origin::Declared;
        pointers.extend(argument.filter(declared).and_then(|value| self.pointer(value)));
        match call {
            // The type of a receiver is always known, or the compiler could not find the method.
            Expr::MethodCall(call) => match &*call.receiver {
                Expr::Call(_) | Expr::MethodCall(_) | Expr::Try(_) | Expr::Await(_) => {
                    self.wrap(&mut call.receiver, rule, span);
                }
                receiver => pointers.extend(self.pointer(receiver)),
            },
            Expr::Call(call) => {
                pointers.extend(call.args.first().filter(declared).and_then(|value| self.pointer(value)));
            }
            _ => {}
        }
        if pointers.is_empty() {
            return;
        }

        let span = Span::mixed_site().located_at(span);
        let method = Ident::new(rule.name(), span);
        let calls = pointers.iter().map(|pointer| quote_spanned!(span=> __probe(#pointer).#method()));
        // The branch must not return, or the variable would count as borrowed, and stay in the future after a move.
        let probes = quote_spanned! {Span::mixed_site()=>
            { if false { #(let _ = #calls;)* ::core::unreachable!() } __Yes }
        };
        // A block around the call would drop its temporaries too early. The new call gets the extent of the old one, so
        // that errors, lints and coverage still point there.
        let spans = call.to_token_stream().into_iter().map(|token| token.span()).collect::<Vec<_>>();
        let after = Ident::new("__after", spans[0]);
        *call = Expr::Verbatim(quote_spanned!(spans[spans.len() - 1]=> #after(#probes, #call)));
        self.count += 1;
    }

    /// Returns a pointer to `value`, if that is a variable, a part of one, or a static.
    fn pointer(&self, value: &Expr) -> Option<TokenStream> {
        // An argument's `#[cfg]` would not be valid on the pointer.
        let has_attribute = value.to_token_stream().into_iter().next().is_some_and(|first| is_punct(&first, '#'));
        if self.infers_captures || has_attribute {
            return None;
        }
        let span = Span::mixed_site();
        match value {
            Expr::Reference(reference) => self.pointer(&reference.expr),
            Expr::Paren(inner) => self.pointer(&inner.expr),
            Expr::Path(path) if path.path.get_ident().is_some_and(is_static) || self.variables.is_place(value) => {
                Some(quote_spanned!(span=> &#value))
            }
            // A field of a packed struct cannot have a reference.
            _ if self.variables.is_place(value) => Some(quote_spanned!(span=> &raw const #value)),
            Expr::Unary(unary) if matches!(unary.op, UnOp::Deref(_)) => self.pointer(&unary.expr),
            _ => None,
        }
    }
}
