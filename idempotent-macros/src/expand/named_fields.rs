//! Finds the fields that a body names, such as `memo` in `deposit.memo.len()`.

use proc_macro2::{Delimiter, Group, Ident, TokenTree};

use crate::syntax::{contains_ident, is_mention, is_punct};

/// The names that follow a variable, without their dots.
pub(super) type Path = Vec<TokenTree>;

/// Returns the fields that `group` reads from the variable `name`. Returns `None` if it also uses the variable as a whole,
/// or declares another of that name.
pub(super) fn find(group: &Group, name: &Ident) -> Option<Vec<Path>> {
    let tokens = group.stream().into_iter().collect::<Vec<_>>();
    let mut paths = Vec::new();
    // A field that is named under `#[cfg]` may not exist.
    let mut is_conditional = false;
    for (index, token) in tokens.iter().enumerate() {
        is_conditional = is_cfg(token) || (is_conditional && !is_punct(token, ';'));
        let found = match token {
            TokenTree::Group(inner) => find(inner, name)?,
            _ if is_mention(&tokens[..index], token, name) => match split_path(&tokens[index + 1..]) {
                // In braces, `name = …` may declare a variable, as in `select!`.
                (path, _) if path.is_empty() && group.delimiter() == Delimiter::Brace => return None,
                (_, after) if is_label(&tokens[..index], after) => continue,
                (path, _) if path.is_empty() => return None,
                (path, _) => vec![path],
            },
            _ => continue,
        };
        if !is_conditional {
            paths.extend(found);
        }
    }
    Some(paths)
}

/// Splits off the leading `.field` steps.
fn split_path(mut tokens: &[TokenTree]) -> (Path, &[TokenTree]) {
    let mut path = Vec::new();
    while let [dot, member, rest @ ..] = tokens
        && is_punct(dot, '.')
        && (matches!(member, TokenTree::Literal(_)) || syn::parse2::<Ident>(member.clone().into()).is_ok())
        && !starts_call(rest)
    {
        path.push(member.clone());
        tokens = rest;
    }
    (path, tokens)
}

fn starts_call(tokens: &[TokenTree]) -> bool {
    matches!(tokens, [TokenTree::Group(group), ..] if group.delimiter() == Delimiter::Parenthesis)
        || matches!(tokens, [first, second, ..] if is_punct(first, ':') && is_punct(second, ':'))
}

/// Matches the tokens around `order.total` in `info!(order.total = 1)`. An assignment may match too, but that borrows its
/// field mutably by itself.
fn is_label(before: &[TokenTree], after: &[TokenTree]) -> bool {
    before.last().is_none_or(|token| is_punct(token, ','))
        && matches!(after, [first, next, ..] if is_punct(first, '=') && !is_punct(next, '=') && !is_punct(next, '>'))
}

fn is_cfg(token: &TokenTree) -> bool {
    let TokenTree::Group(group) = token else { return false };
    group.delimiter() == Delimiter::Bracket && contains_ident(group.stream(), "cfg")
}
