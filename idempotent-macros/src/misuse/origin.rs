//! Tracks where the values in a body come from.
//!
//! A probe on a value whose type the compiler has not inferred yet would decide that type, and break correct code such as
//! `client.execute(text.into())`. So a value is probed only where its type is certain to be known.

use std::collections::HashMap;

use proc_macro2::Ident;
use syn::{Expr, UnOp};

/// How much is known about the type of a value, from the least to the most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    /// Later code may decide its type, as it does for a closure's parameter.
    Unknown,
    /// The result of a method of a declared value. The function that it is passed to may decide its type.
    Derived,
    /// A parameter, a static, or a part or a clone of one. Its type is known.
    Declared,
}

/// The variables that have been bound so far.
#[derive(Default)]
pub(super) struct Variables(HashMap<Ident, Origin>);

impl Variables {
    /// A name that is bound twice keeps the lesser origin, so scopes, hygiene and `#[cfg]` cannot make it wrong.
    pub(super) fn bind(&mut self, name: &Ident, origin: Origin) {
        let known = self.0.entry(name.clone()).or_insert(origin);
        *known = origin.min(*known);
    }

    pub(super) fn origin(&self, expression: &Expr) -> Origin {
        match expression {
            Expr::Path(path) => match path.path.get_ident() {
                Some(name) if is_static(name) => Origin::Declared,
                Some(name) => self.0.get(name).copied().unwrap_or(Origin::Unknown),
                None => Origin::Unknown,
            },
            Expr::Reference(reference) => self.origin(&reference.expr),
            Expr::MethodCall(call) if call.method == "clone" => self.origin(&call.receiver),
            Expr::MethodCall(call) => self.origin(&call.receiver).min(Origin::Derived),
            Expr::Index(index) => self.origin(&index.expr).min(Origin::Derived),
            Expr::Try(inner) => self.origin(&inner.expr),
            Expr::Await(future) => self.origin(&future.base),
            _ => container(expression).map_or(Origin::Unknown, |base| self.origin(base)),
        }
    }

    /// Matches a variable or a part of one, which can be named again without any effect.
    pub(super) fn is_place(&self, expression: &Expr) -> bool {
        match expression {
            Expr::Path(path) => path.path.get_ident().is_some_and(|name| self.0.contains_key(name)),
            _ => container(expression).is_some_and(|base| self.is_place(base)),
        }
    }
}

/// Returns the `value` of `value.field`, `*value` and `(value)`.
fn container(expression: &Expr) -> Option<&Expr> {
    match expression {
        Expr::Field(field) => Some(&field.base),
        Expr::Unary(unary) if matches!(unary.op, UnOp::Deref(_)) => Some(&unary.expr),
        Expr::Paren(inner) => Some(&inner.expr),
        Expr::Group(inner) => Some(&inner.expr),
        _ => None,
    }
}

/// Matches a name in capitals. Without a path it cannot be an associated constant, whose type may be generic.
pub(super) fn is_static(name: &Ident) -> bool {
    let name = name.to_string();
    name.starts_with(char::is_uppercase) && !name.contains(char::is_lowercase)
}
