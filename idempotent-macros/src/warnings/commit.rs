//! The rule that a transaction which the body begins must be committed: `let mut tx = db.begin().await?;`.

use proc_macro2::{Delimiter, Ident, Span, TokenStream, TokenTree};
use quote::{ToTokens as _, quote_spanned};
use syn::{Expr, Local, Pat, Stmt};

use super::pool::PoolUse;
use crate::syntax::{contains_ident, is_cfg, is_punct};

/// What the statements after a `let` do with its transaction, from the least to the most decisive.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    Unused,
    Borrowed,
    /// It is committed, rolled back on purpose, or handed to code that may do either.
    Ended,
}

/// Returns a probe to put after `local`, if that may begin a transaction which `rest` uses and never ends.
pub(super) fn missing_commit(local: &Local, rest: &[Stmt]) -> Option<Stmt> {
    let begin = find_begin(&local.init.as_ref()?.expr)?;
    let name = variable(&local.pat)?;

    let mut fate = Fate::Unused;
    for statement in rest {
        if let Stmt::Local(next) = statement
            && variable(&next.pat) == Some(name)
            && !next.attrs.iter().any(is_cfg)
        {
            let initializer = next.init.as_ref().map(|init| init.expr.to_token_stream()).unwrap_or_default();
            fate = fate.max(find_fate(initializer, name, Branch::Main));
            break;
        }
        fate = fate.max(find_fate(statement.to_token_stream(), name, Branch::Main));
    }

    // The probe is a statement of its own, so an `#[allow]` on the `let` would not reach it.
    let attributes = local.attrs.iter().filter(|attribute| is_cfg(attribute) || attribute.path().is_ident("allow"));
    let method = Ident::new("missing_commit", begin.span());
    let probe = quote_spanned!(Span::mixed_site()=> #(#attributes)* { __probe(&#name).#method(); });
    (fate == Fate::Borrowed).then(|| Stmt::Expr(Expr::Verbatim(probe), Some(syn::token::Semi::default())))
}

fn variable(pattern: &Pat) -> Option<&Ident> {
    match pattern {
        Pat::Ident(binding) => Some(&binding.ident),
        Pat::Type(typed) => variable(&typed.pat),
        // `let Ok(mut tx) = … else { … };`
        Pat::TupleStruct(result) if result.elems.len() == 1 => variable(&result.elems[0]),
        _ => None,
    }
}

/// Returns the `begin` of `db.begin().await?`, however its error is handled.
fn find_begin(expression: &Expr) -> Option<&Ident> {
    match expression {
        Expr::Try(inner) => find_begin(&inner.expr),
        Expr::Paren(inner) => find_begin(&inner.expr),
        Expr::Match(inner) => find_begin(&inner.expr),
        Expr::MethodCall(call) if handles_error(&call.method) => find_begin(&call.receiver),
        Expr::Await(future) => {
            let function = match &*future.base {
                Expr::MethodCall(call) => &call.method,
                Expr::Call(call) => {
                    let Expr::Path(function) = &*call.func else { return None };
                    &function.path.segments.last()?.ident
                }
                _ => return None,
            };
            (function == "begin" || function == "begin_with").then_some(function)
        }
        _ => None,
    }
}

fn handles_error(method: &Ident) -> bool {
    let method = method.to_string();
    ["unwrap", "unwrap_or_else", "expect", "context", "with_context"].contains(&method.as_str())
        || method.contains("_err")
}

/// Whether code always runs. A rollback on some branch handles a failure, and the other branches still need a commit.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Branch {
    Main,
    Conditional,
}

fn find_fate(tokens: TokenStream, name: &Ident, branch: Branch) -> Fate {
    let tokens = tokens.into_iter().collect::<Vec<_>>();
    let fates = tokens.iter().enumerate().map(|(index, token)| match token {
        TokenTree::Group(group) => {
            // A block that rolls back and carries on, instead of failing, does so on purpose.
            let is_failure = group.delimiter() == Delimiter::Brace && mentions_failure(&group.stream());
            find_fate(group.stream(), name, if is_failure { Branch::Conditional } else { branch })
        }
        TokenTree::Ident(ident) if ident == name => fate_of_use(&tokens[..index], &tokens[index + 1..], branch),
        _ => Fate::Unused,
    });
    fates.max().unwrap_or(Fate::Unused)
}

fn mentions_failure(block: &TokenStream) -> bool {
    ["return", "Err", "bail"].into_iter().any(|word| contains_ident(block.clone(), word))
}

fn fate_of_use(before: &[TokenTree], after: &[TokenTree], branch: Branch) -> Fate {
    match (before, after) {
        // A field with the same name.
        ([.., dot], _) if is_punct(dot, '.') => Fate::Unused,
        (_, [dot, TokenTree::Ident(method), ..]) if is_punct(dot, '.') => {
            let method = method.to_string();
            let borrows = PoolUse::of(&method).is_some() || method == "as_mut" || method == "deref_mut";
            if borrows || (method == "rollback" && branch == Branch::Conditional) {
                Fate::Borrowed
            } else {
                Fate::Ended
            }
        }
        ([.., prefix], _) if is_punct(prefix, '*') || is_punct(prefix, '&') => Fate::Borrowed,
        ([.., ampersand, TokenTree::Ident(word)], _) if is_punct(ampersand, '&') && word == "mut" => Fate::Borrowed,
        _ => Fate::Ended,
    }
}
