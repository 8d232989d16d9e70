//! Works out what each parameter of the handler is for.

use proc_macro2::Ident;
use quote::ToTokens as _;
use syn::punctuated::Punctuated;
use syn::{Attribute, FnArg, Pat, PatType, Signature, Token, Type};

use super::variables::{self, Variable};
use super::{return_type, transaction};
use crate::errors::Errors;
use crate::parse::Function;
use crate::syntax::{is_mutable_reference, is_shared_reference, referent};

pub(crate) struct Handler {
    /// The function as written, without the `#[tx]` and `#[claim]` markers.
    pub(crate) function: Function,
    /// Its parameters, without the `mut` of `variables`.
    pub(crate) inputs: Punctuated<FnArg, Token![,]>,
    /// The variables that the caller's arguments bind, which templates can use.
    pub(crate) variables: Vec<Variable>,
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

impl Handler {
    pub(crate) fn validate(mut function: Function, errors: &mut Errors) -> Self {
        let signature = &mut function.signature;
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
        let mut variables = Vec::new();
        for (index, input) in inputs.iter_mut().enumerate() {
            if Some(index) != transaction_index && Some(index) != claim_index {
                variables::collect(input, &mut variables);
            }
        }
        Self { function, inputs, variables, transaction, claim, result }
    }

    pub(crate) fn variable_names(&self) -> impl Iterator<Item = &Ident> {
        self.variables.iter().map(|variable| &variable.name)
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
