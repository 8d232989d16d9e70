//! Tracks what the syntax says about the variables of a body.
//!
//! A probe on a value whose type the compiler has not inferred yet would decide that type, and break correct code such as
//! `client.execute(text.into())`. So a value is probed only where its type is certain to be known.

use proc_macro2::Ident;
use syn::{Expr, Path, UnOp};

/// The functions and macros of sqlx that start a query, without their suffixes such as `_with` and `_unchecked`.
const QUERIES: &[&str] = &["query", "query_as", "query_scalar", "query_file", "query_file_as", "query_file_scalar"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The handler's transaction.
    Transaction,
    /// A parameter, a static, a variable with a type annotation, or a part of one of these. Its type is known.
    Declared,
    /// One of sqlx's queries. Its methods take any executor, so they do not decide the type of their argument.
    Query,
    /// The result of some other expression. The way that it is used may decide its type.
    Inferred,
    /// A closure's parameter, whose type may not be known before the closure is called.
    ClosureParameter,
}

#[derive(Default)]
pub(super) struct Scope(Vec<(Ident, Origin)>);

impl Scope {
    pub(super) fn bind(&mut self, name: &Ident, origin: Origin) {
        self.0.push((name.clone(), origin));
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.0.truncate(len);
    }

    pub(super) fn origin(&self, expression: &Expr) -> Origin {
        match expression {
            Expr::Reference(reference) => self.origin(&reference.expr),
            Expr::Paren(inner) => self.origin(&inner.expr),
            Expr::Call(call) if matches!(&*call.func, Expr::Path(path) if starts_query(&path.path)) => Origin::Query,
            Expr::Macro(call) if starts_query(&call.mac.path) => Origin::Query,
            Expr::MethodCall(call) => match self.origin(&call.receiver) {
                Origin::Query if builds_query(&call.method) => Origin::Query,
                Origin::Transaction if call.method == "as_mut" => Origin::Transaction,
                Origin::Declared if call.method == "clone" => Origin::Declared,
                _ => Origin::Inferred,
            },
            _ => self.place_origin(expression).unwrap_or(Origin::Inferred),
        }
    }

    /// Returns the origin of a variable or a part of one, which a probe can borrow without any effect. Returns `None` for
    /// every other expression.
    pub(super) fn place_origin(&self, expression: &Expr) -> Option<Origin> {
        match expression {
            Expr::Path(path) if path.qself.is_none() => self.lookup(&path.path),
            Expr::Field(field) => self.place_origin(&field.base),
            Expr::Unary(unary) if matches!(unary.op, UnOp::Deref(_)) => self.place_origin(&unary.expr),
            Expr::Paren(inner) => self.place_origin(&inner.expr),
            Expr::Group(inner) => self.place_origin(&inner.expr),
            // Any other index may have an effect, or be moved by its first use.
            Expr::Index(index) if matches!(*index.index, Expr::Lit(_)) => self.place_origin(&index.expr),
            _ => None,
        }
    }

    fn lookup(&self, path: &Path) -> Option<Origin> {
        if let Some(name) = path.get_ident()
            && let Some((_, origin)) = self.0.iter().rfind(|(variable, _)| variable == name)
        {
            return Some(*origin);
        }
        let name = path.segments.last()?.ident.to_string();
        (name.len() > 1 && !name.contains(char::is_lowercase)).then_some(Origin::Declared)
    }
}

fn starts_query(path: &Path) -> bool {
    let names = path.segments.iter().map(|segment| segment.ident.to_string()).collect::<Vec<_>>();
    let names = names.iter().map(String::as_str).collect::<Vec<_>>();
    match names.strip_prefix(&["sqlx"]).unwrap_or(&names) {
        ["raw_sql"] | ["QueryBuilder", _] => true,
        [name] => QUERIES.contains(&name.trim_end_matches("_with").trim_end_matches("_unchecked")),
        _ => false,
    }
}

/// Matches the methods of sqlx's queries and of `QueryBuilder` that return one of these again.
fn builds_query(method: &Ident) -> bool {
    let method = method.to_string();
    ["bind", "persistent", "map", "try_map"].contains(&method.as_str())
        || method.starts_with("push")
        || method.starts_with("build")
}
