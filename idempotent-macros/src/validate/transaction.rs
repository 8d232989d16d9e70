//! Recognises the transaction parameter by the name of its type.

use syn::{FnArg, PatType, Signature, Type};

use crate::errors::Errors;
use crate::syntax::{is_mutable_reference, last_segment, referent, type_name};

/// Returns the name of the sqlx pool type for a known transaction or connection type.
pub(crate) fn pool_name(transaction: &Type) -> Option<&'static str> {
    match type_name(referent(transaction))?.as_str() {
        "Transaction" => Some("Pool"),
        "PgTransaction" | "PgConnection" => Some("PgPool"),
        "MySqlTransaction" | "MySqlConnection" => Some("MySqlPool"),
        "SqliteTransaction" | "SqliteConnection" => Some("SqlitePool"),
        _ => None,
    }
}

/// Returns the index of the transaction parameter. After reporting an error, returns the best guess.
pub(super) fn find(signature: &Signature, errors: &mut Errors) -> Option<usize> {
    let mut transactions = parameters(signature).filter(|(_, parameter)| pool_name(&parameter.ty).is_some());
    if let Some((index, _)) = transactions.next() {
        if let Some((_, second)) = transactions.next() {
            errors.report(&second.ty, "found a second transaction; remove it, or mark the handler's own with `#[tx]`");
        }
        return Some(index);
    }

    let alias = parameters(signature).find(|(_, parameter)| may_be_alias(&parameter.ty));
    let problem = "`#[idempotent]` requires a transaction parameter";
    let example = "`tx: &mut PgTransaction<'_>`";
    match (find_pool(signature), alias) {
        (Some(pool), _) => {
            errors.report(pool, format!("{problem} such as {example}; the macro replaces it with a pool"));
        }
        (None, Some((_, alias))) => errors.report(alias, format!("{problem}; if this is it, mark it with `#[tx]`")),
        (None, None) => errors.report(&signature.ident, format!("{problem} such as {example}")),
    }
    alias.map(|(index, _)| index)
}

pub(super) fn find_pool(signature: &Signature) -> Option<&PatType> {
    let is_pool = |ty| type_name(referent(ty)).is_some_and(|name| name.ends_with("Pool"));
    parameters(signature).map(|(_, parameter)| parameter).find(|parameter| is_pool(&parameter.ty))
}

/// A transaction alias usually has a lifetime argument: `&mut Tx<'_>`.
fn may_be_alias(ty: &Type) -> bool {
    is_mutable_reference(ty) && last_segment(referent(ty)).is_some_and(|segment| !segment.arguments.is_empty())
}

fn parameters(signature: &Signature) -> impl Iterator<Item = (usize, &PatType)> {
    signature.inputs.iter().enumerate().filter_map(|(index, input)| match input {
        FnArg::Typed(parameter) => Some((index, parameter)),
        FnArg::Receiver(_) => None,
    })
}
