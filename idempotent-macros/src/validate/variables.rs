//! Collects the variables that the caller's arguments bind.

use proc_macro2::{Ident, Span};
use syn::visit_mut::{self, VisitMut};
use syn::{Attribute, FieldPat, FnArg, Pat, PatIdent, Receiver, ReceiverKind, Token, Type, parse_quote};

use crate::conditional::conditions;
use crate::syntax::shadowable;

pub(crate) struct Variable {
    /// The name in the rewritten signature.
    pub(crate) name: Ident,
    /// The span of the name that the user wrote.
    pub(crate) span: Span,
    /// The `#[cfg]` attributes under which the variable exists.
    pub(crate) conditions: Vec<Attribute>,
    /// The type of its parameter, which is the variable's own type only if `is_whole_parameter`.
    pub(crate) ty: Type,
    /// Whether the parameter is just this name, and not a pattern that contains it.
    pub(crate) is_whole_parameter: bool,
    pub(crate) declared_mut: Option<DeclaredMut>,
}

/// The `mut` of a binding such as `mut order`. The variable is bound again for the body, because the compiler reports an
/// assignment to a variable that a `move` closure has captured as unused.
pub(crate) struct DeclaredMut {
    /// All the attributes of the parameter, which may allow `unused_mut`.
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) token: Token![mut],
    pub(crate) name_in_body: Ident,
}

impl Variable {
    pub(crate) fn name_in_body(&self) -> &Ident {
        self.declared_mut.as_ref().map_or(&self.name, |declared| &declared.name_in_body)
    }
}

/// Adds the variables of one parameter to `variables`, and removes `mut` from their bindings.
pub(super) fn collect(input: &mut FnArg, variables: &mut Vec<Variable>) {
    match input {
        FnArg::Receiver(receiver) => variables.push(Variable {
            name: receiver.self_token.into(),
            span: receiver.self_token.span,
            conditions: conditions(&receiver.attrs),
            ty: receiver_type(receiver),
            is_whole_parameter: true,
            declared_mut: None,
        }),
        FnArg::Typed(parameter) => {
            let is_whole_parameter = matches!(*parameter.pat, Pat::Ident(PatIdent { by_ref: None, subpat: None, .. }));
            let attributes = parameter.attrs.clone();
            Collector { attributes, ty: &parameter.ty, is_whole_parameter, variables }
                .visit_pat_mut(&mut parameter.pat);
        }
    }
}

fn receiver_type(receiver: &Receiver) -> Type {
    match &receiver.kind {
        ReceiverKind::Reference(_, _, mutability) => parse_quote!(&#mutability Self),
        ReceiverKind::Typed(_, ty) => (**ty).clone(),
        _ => parse_quote!(Self),
    }
}

struct Collector<'a> {
    /// The attributes of the parameter, and of the fields of its pattern that are being visited.
    attributes: Vec<Attribute>,
    ty: &'a Type,
    is_whole_parameter: bool,
    variables: &'a mut Vec<Variable>,
}

impl VisitMut for Collector<'_> {
    fn visit_field_pat_mut(&mut self, field: &mut FieldPat) {
        let outer = self.attributes.len();
        self.attributes.extend(field.attrs.iter().cloned());
        self.visit_pat_mut(&mut field.pat);
        self.attributes.truncate(outer);
    }

    fn visit_pat_ident_mut(&mut self, pattern: &mut PatIdent) {
        let span = pattern.ident.span();
        let mut declared_mut = None;
        if pattern.by_ref.is_none()
            && let Some(token) = pattern.mutability.take()
        {
            let name_in_body = pattern.ident.clone();
            pattern.ident = shadowable(&name_in_body);
            declared_mut = Some(DeclaredMut { attributes: self.attributes.clone(), token, name_in_body });
        }
        self.variables.push(Variable {
            name: pattern.ident.clone(),
            span,
            conditions: conditions(&self.attributes),
            ty: self.ty.clone(),
            is_whole_parameter: self.is_whole_parameter,
            declared_mut,
        });
        visit_mut::visit_pat_ident_mut(self, pattern);
    }
}
