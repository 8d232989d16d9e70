//! Validates `batch(name = "grant_credits", over = "event")`.

use proc_macro2::Ident;
use syn::ext::IdentExt as _;
use syn::{Error, FnArg, LitStr, Pat, PatIdent, ReceiverKind};

use super::handler::{Handler, Parameter};
use crate::errors::Errors;
use crate::parse::{Arguments, parse_ident};
use crate::syntax::{contains_ident, is_mutable_reference};

pub(crate) struct Batch {
    /// The name of the generated function.
    pub(crate) name: Ident,
    /// The name of `parameter`.
    pub(crate) message: Ident,
    /// The parameter that becomes a slice.
    pub(crate) parameter: Parameter,
    /// Whether the body declares a `static`, so that it must not be copied into both functions.
    pub(crate) shares_body: bool,
}

impl Batch {
    pub(super) fn validate(arguments: &Arguments, handler: &Handler, errors: &mut Errors) -> Option<Self> {
        let name = errors.record(function_name(arguments.value("name")?, handler));
        let parameter = errors.record(message_parameter(arguments.value("over")?, handler))?;
        reject_mutable_references(handler, errors);
        let shares_body = contains_ident(handler.function.body.stream(), "static");
        if shares_body {
            reject_patterns(handler, errors);
        }
        Some(Self { name: name?, message: parameter.name()?.clone(), parameter, shares_body })
    }
}

fn function_name(literal: &LitStr, handler: &Handler) -> syn::Result<Ident> {
    let Some(name) = parse_ident(&literal.value(), literal.span()) else {
        return Err(Error::new(literal.span(), r#"`name` must be an identifier, as in `name = "grant_credits"`"#));
    };
    if name.unraw() == handler.function.signature.ident.unraw() {
        return Err(Error::new(literal.span(), "`batch` generates a second function, which needs its own name"));
    }
    Ok(name)
}

fn message_parameter(literal: &LitStr, handler: &Handler) -> syn::Result<Parameter> {
    let over = literal.value();
    let is_over = |name: &Ident| name.unraw() == over.trim_start_matches("r#");
    handler.message_parameters().find(|parameter| parameter.name().is_some_and(is_over)).ok_or_else(|| {
        let message = format!("cannot batch over `{over}`; `over` must name a parameter such as `event: &Event`");
        Error::new(literal.span(), message)
    })
}

fn reject_mutable_references(handler: &Handler, errors: &mut Errors) {
    let message = "`batch` does not allow `&mut` parameters, because the body may be rolled back and run again; use a \
                   shared reference";
    if let Some(receiver) = handler.function.signature.receiver() {
        let is_mutable = match &receiver.kind {
            ReceiverKind::Reference(_, _, mutability) => mutability.is_some(),
            ReceiverKind::Typed(_, ty) => is_mutable_reference(ty),
            _ => false,
        };
        if is_mutable {
            errors.report(receiver, message);
        }
    }
    for parameter in handler.message_parameters().filter(|parameter| is_mutable_reference(&parameter.syntax.ty)) {
        errors.report(&parameter.syntax.ty, message);
    }
}

/// A shared body is called with the handler's arguments, so each of them needs a name.
fn reject_patterns(handler: &Handler, errors: &mut Errors) {
    for input in &handler.inputs {
        if let FnArg::Typed(parameter) = input
            && !matches!(*parameter.pat, Pat::Ident(PatIdent { by_ref: None, .. }))
        {
            let message = "with `batch` and a `static` in the body, every parameter needs a plain name; name this one, \
                           or move the `static` out of the function";
            errors.report(&parameter.pat, message);
        }
    }
}
