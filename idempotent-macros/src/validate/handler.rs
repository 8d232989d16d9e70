//! Works out what each parameter of the handler is for.

use proc_macro2::Ident;
use quote::ToTokens as _;
use syn::punctuated::Punctuated;
use syn::visit_mut::{self, VisitMut};
use syn::{Attribute, FnArg, Pat, PatIdent, PatType, Signature, Token, Type};

use super::{return_type, transaction};
use crate::errors::Errors;
use crate::parse::Function;
use crate::syntax::{is_mutable_reference, is_shared_reference, referent, shadowable};

pub(crate) struct Handler {
    /// The function as written, without the `#[tx]` and `#[claim]` markers.
    pub(crate) function: Function,
    /// Its parameters, without the `mut` of `mutable_variables`.
    pub(crate) inputs: Punctuated<FnArg, Token![,]>,
    /// The variables that the caller's arguments bind, which templates can use.
    pub(crate) variables: Vec<Ident>,
    pub(crate) mutable_variables: Vec<MutableVariable>,
    /// `None` only after an error.
    pub(crate) transaction: Option<Parameter>,
    pub(crate) claim: Option<Parameter>,
    /// The `Result` that the body returns, or should return. `None` only after an error.
    pub(crate) result: Option<Type>,
}

pub(crate) struct Parameter {
    /// The position in the parameter list.
    pub(crate) index: usize,
    pub(crate) syntax: PatType,
}

/// A parameter binding such as `mut order`. It is rebound inside the closure, because the compiler reports an
/// assignment to a captured variable as unused.
pub(crate) struct MutableVariable {
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) mutability: Token![mut],
    pub(crate) in_body: Ident,
    pub(crate) in_signature: Ident,
}

impl Handler {
    pub(crate) fn validate(mut function: Function, errors: &mut Errors) -> Self {
        let signature = &mut function.signature;
        for marker in signature.inputs.iter_mut().filter_map(|input| take_attribute("message", input)) {
            let message = "`#[message]` was removed; mark the handler's transaction with `#[tx]` and its claim with \
                           `#[claim]` instead";
            errors.report(marker, message);
        }
        let claim_index = take_marker("claim", signature, errors);
        let transaction_index = take_marker("tx", signature, errors).or_else(|| transaction::find(signature, errors));
        let claim = claim_index.and_then(|index| Parameter::at(index, &signature.inputs));
        let transaction = transaction_index.and_then(|index| Parameter::at(index, &signature.inputs));

        // Without a transaction or a pool, there is no telling which signature the callers expect.
        let has_database = transaction.is_some() || transaction::find_pool(signature).is_some();
        let result = return_type::validate(signature, errors).filter(|_| has_database);

        if let Some(Parameter { syntax: PatType { ty, .. }, .. }) = &transaction
            && !is_mutable_reference(ty)
        {
            let name = referent(ty).to_token_stream().to_string().replace(' ', "");
            errors.report(ty, format!("the transaction must be a mutable reference: `&mut {name}`"));
        }
        if let Some(Parameter { syntax: PatType { ty, .. }, .. }) = &claim
            && !is_shared_reference(ty)
        {
            errors.report(ty, "the `#[claim]` parameter must have the type `&Claim`");
        }

        let mut inputs = signature.inputs.clone();
        let mut collector = VariableCollector::default();
        for (index, input) in inputs.iter_mut().enumerate() {
            if Some(index) != transaction_index && Some(index) != claim_index {
                collector.collect(input);
            }
        }
        let VariableCollector { variables, mutable_variables, .. } = collector;
        Self { function, inputs, variables, mutable_variables, transaction, claim, result }
    }

    /// Returns the parameters other than `self`, the transaction and the claim.
    pub(crate) fn message_parameters(&self) -> impl Iterator<Item = Parameter> {
        let is_special = |index: &usize| self.transaction.iter().chain(&self.claim).any(|other| other.index == *index);
        let indices = (0..self.inputs.len()).filter(move |index| !is_special(index));
        indices.filter_map(|index| Parameter::at(index, &self.inputs))
    }
}

impl Parameter {
    fn at(index: usize, inputs: &Punctuated<FnArg, Token![,]>) -> Option<Self> {
        let FnArg::Typed(syntax) = &inputs[index] else { return None };
        Some(Self { index, syntax: syntax.clone() })
    }

    /// Returns the parameter's name, or `None` if it is `_` or destructured.
    pub(crate) fn name(&self) -> Option<&Ident> {
        let Pat::Ident(pattern) = &*self.syntax.pat else { return None };
        Some(&pattern.ident)
    }
}

/// Removes `#[marker]` from all parameters and returns the index of the one that had it.
fn take_marker(marker: &str, signature: &mut Signature, errors: &mut Errors) -> Option<usize> {
    let mut found = None;
    for (index, input) in signature.inputs.iter_mut().enumerate() {
        let Some(attribute) = take_attribute(marker, input) else { continue };
        match found {
            Some(_) => errors.report(attribute, format!("only one parameter can be marked `#[{marker}]`")),
            None => found = Some(index),
        }
    }
    found
}

fn take_attribute(name: &str, input: &mut FnArg) -> Option<Attribute> {
    let FnArg::Typed(parameter) = input else { return None };
    parameter.attrs.extract_if(.., |attribute| attribute.path().is_ident(name)).last()
}

/// Collects the variables that patterns bind, and removes `mut` from them.
#[derive(Default)]
struct VariableCollector {
    /// The attributes of the parameter being visited.
    attributes: Vec<Attribute>,
    variables: Vec<Ident>,
    mutable_variables: Vec<MutableVariable>,
}

impl VariableCollector {
    fn collect(&mut self, input: &mut FnArg) {
        match input {
            FnArg::Receiver(receiver) => self.variables.push(receiver.self_token.into()),
            FnArg::Typed(parameter) => {
                self.attributes.clone_from(&parameter.attrs);
                self.visit_pat_mut(&mut parameter.pat);
            }
        }
    }
}

impl VisitMut for VariableCollector {
    fn visit_pat_ident_mut(&mut self, pattern: &mut PatIdent) {
        if pattern.by_ref.is_none()
            && let Some(mutability) = pattern.mutability.take()
        {
            let in_body = pattern.ident.clone();
            pattern.ident = shadowable(&in_body);
            let in_signature = pattern.ident.clone();
            let attributes = self.attributes.clone();
            self.mutable_variables.push(MutableVariable { attributes, mutability, in_body, in_signature });
        }
        self.variables.push(pattern.ident.clone());
        visit_mut::visit_pat_ident_mut(self, pattern);
    }
}
