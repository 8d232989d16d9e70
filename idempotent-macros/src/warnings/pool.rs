//! The rule that a body must not use a pool: `.execute(&self.pool)`, `pool.execute(…)`, `pool.begin()`.

use proc_macro2::{Ident, Span, TokenStream};
use quote::{ToTokens as _, quote_spanned};
use syn::{Expr, ExprCall, ExprMethodCall};

use super::scope::{Origin, Scope};

/// What a call would do with a pool.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PoolUse {
    Query,
    Connection,
}

impl PoolUse {
    pub(super) fn of(method: &str) -> Option<Self> {
        match method {
            "execute" | "execute_many" | "fetch" | "fetch_many" | "fetch_all" | "fetch_one" | "fetch_optional"
            | "copy_in_raw" | "copy_out_raw" => Some(Self::Query),
            "begin" | "begin_with" | "try_begin" | "try_begin_with" | "acquire" | "try_acquire" => {
                Some(Self::Connection)
            }
            _ => None,
        }
    }

    /// Returns an expression with the same value as `value`, which warns at `span` if that is a pool.
    fn probe(self, value: &TokenStream, span: Span) -> TokenStream {
        match self {
            Self::Query => quote_spanned!(span=> __probe(#value).query_on_pool()),
            Self::Connection => quote_spanned!(span=> __probe(#value).connection_from_pool()),
        }
    }

    /// Returns a statement that warns at `span` if `place` is a pool. It only borrows, so the call can still move the
    /// place, reborrow it or coerce it.
    fn probe_place(self, place: &Expr, span: Span) -> TokenStream {
        let generated = Span::mixed_site().located_at(span);
        let probe = self.probe(&quote_spanned!(generated=> &#place), span);
        quote_spanned!(generated=> let _ = #probe;)
    }
}

/// Which calls may be rewritten.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    AllCalls,
    /// For the input of an unknown macro, which might take any other call apart or print it.
    SqlxQueries,
}

/// Adds probes to `expression` if it is a call that may use a pool. Returns whether it did.
pub(super) fn pool_in_body(expression: &mut Expr, scope: &Scope, reach: Reach) -> bool {
    let mut before = TokenStream::new();
    let (is_wrapped, attributes, span) = match expression {
        Expr::MethodCall(call) => {
            (probe_method_call(call, scope, reach, &mut before), &mut call.attrs, call.method.span())
        }
        Expr::Call(call) if reach == Reach::AllCalls => {
            before.extend(probe_function_call(call, scope));
            (false, &mut call.attrs, call.paren_token.span.join())
        }
        _ => return false,
    };
    if before.is_empty() {
        return is_wrapped;
    }
    // A block around the call would drop its temporaries too early.
    let attributes = std::mem::take(attributes);
    let before = quote_spanned!(Span::mixed_site()=> { #before __Yes });
    *expression = Expr::Verbatim(wrap(&attributes, &before, expression, span));
    true
}

/// The new call gets the extent of the old one, so that errors, lints and coverage still point there.
fn wrap(attributes: &[syn::Attribute], before: &TokenStream, call: &Expr, end: Span) -> TokenStream {
    let call = call.to_token_stream();
    let start = call.clone().into_iter().next().map_or(end, |token| token.span());
    let after = Ident::new("__after", start);
    quote_spanned!(end=> #(#attributes)* #after(#before, #call))
}

/// Wraps the receiver or the argument in a probe, and returns `true`, or adds probes that borrow them to `before`.
fn probe_method_call(call: &mut ExprMethodCall, scope: &Scope, reach: Reach, before: &mut TokenStream) -> bool {
    let Some(pool_use) = PoolUse::of(&call.method.to_string()) else { return false };
    let span = call.method.span();
    let receiver = scope.origin(&call.receiver);
    if receiver == Origin::Transaction || call.args.len() > 1 || (reach != Reach::AllCalls && receiver != Origin::Query)
    {
        return false;
    }

    if pool_use == PoolUse::Query {
        let Some(argument) = call.args.first_mut().filter(|argument| !is_connection(argument, scope)) else {
            return false;
        };
        let place = strip_reference(argument);
        match (scope.place_origin(place), receiver) {
            (Some(Origin::Declared), _) | (Some(Origin::Inferred), Origin::Query) => {
                before.extend(pool_use.probe_place(place, span));
            }
            (None, Origin::Query) if scope.origin(argument) != Origin::ClosureParameter => {
                *argument = Expr::Verbatim(pool_use.probe(&argument.to_token_stream(), span));
                return true;
            }
            _ => {}
        }
    }

    // The type of a receiver is always known, or the compiler could not find the method.
    let place = strip_reference(&call.receiver);
    if receiver == Origin::Query {
        false
    } else if scope.place_origin(place).is_some() {
        before.extend(pool_use.probe_place(place, span));
        false
    } else if matches!(*call.receiver, Expr::Call(_) | Expr::MethodCall(_) | Expr::Try(_) | Expr::Await(_)) {
        *call.receiver = Expr::Verbatim(pool_use.probe(&call.receiver.to_token_stream(), span));
        true
    } else {
        false
    }
}

/// Handles `Executor::execute(&pool, …)` and `PgPool::begin(&pool)`.
fn probe_function_call(call: &ExprCall, scope: &Scope) -> Option<TokenStream> {
    let Expr::Path(function) = &*call.func else { return None };
    let mut names = function.path.segments.iter().rev().map(|segment| &segment.ident);
    let (method, owner) = (names.next()?, names.next()?.to_string());
    let pool_use = PoolUse::of(&method.to_string())?;
    let place = strip_reference(call.args.first()?);
    let is_sqlx = owner == "Executor" || owner == "Acquire" || owner.ends_with("Pool");
    (is_sqlx && scope.place_origin(place) == Some(Origin::Declared)).then(|| pool_use.probe_place(place, method.span()))
}

/// A pool executes through a shared reference, so `&mut …` is never one.
fn is_connection(argument: &Expr, scope: &Scope) -> bool {
    matches!(argument, Expr::Reference(reference) if reference.mutability.is_some())
        || scope.origin(argument) == Origin::Transaction
}

fn strip_reference(expression: &Expr) -> &Expr {
    match expression {
        Expr::Reference(reference) => strip_reference(&reference.expr),
        Expr::Paren(inner) => strip_reference(&inner.expr),
        _ => expression,
    }
}
