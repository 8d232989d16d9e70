//! Parses the annotated function.

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::parse::{ParseStream, Parser as _};
use syn::{Attribute, Signature, Visibility};

use crate::syntax::{block, contains_ident, is_punct};

/// A function with an unparsed body. The compiler reports errors in the body itself, and editors can complete
/// half-typed code in it.
#[derive(Clone)]
pub(crate) struct Function {
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) visibility: Visibility,
    pub(crate) signature: Signature,
    pub(crate) body: Group,
}

impl Function {
    pub(crate) fn parse(item: TokenStream) -> syn::Result<Self> {
        let mut tokens = item.into_iter().collect::<Vec<_>>();
        let mut body = tokens.pop();
        // `macro_rules!` wraps a `$body:block` in an invisible group.
        while let Some(TokenTree::Group(group)) = &body
            && group.delimiter() == Delimiter::None
        {
            body = group.stream().into_iter().next();
        }

        let is_function = tokens.iter().any(|token| matches!(token, TokenTree::Ident(name) if name == "fn"));
        let header = |input: ParseStream<'_>| {
            let attributes = input.call(Attribute::parse_outer)?;
            let visibility = input.parse()?;
            if !is_function {
                return Err(input.error("`#[idempotent]` can only be applied to an `async fn`"));
            }
            Ok((attributes, visibility, input.parse::<Signature>()?))
        };
        let (attributes, visibility, signature) = header.parse2(tokens.into_iter().collect())?;

        if let Some(duplicate) = attributes.iter().find(|attribute| attribute.path().is_ident("idempotent")) {
            return Err(syn::Error::new_spanned(duplicate, "duplicate `#[idempotent]` attribute"));
        }
        if is_mock_expectation(&signature) {
            let message = "`#[automock]` copies `#[idempotent]` to the mock; put `#[automock]` on a trait that declares \
                           the rewritten signature, with a pool and an `Outcome`, and `#[idempotent]` in its `impl`";
            return Err(syn::Error::new(signature.ident.span(), message));
        }
        let Some(TokenTree::Group(body)) = body else {
            let message = "`#[idempotent]` requires a function body; put it on the method in each `impl`, and declare \
                           the rewritten signature here, with a pool and an `Outcome`";
            return Err(syn::Error::new(signature.ident.span(), message));
        };
        Ok(Self { attributes, visibility, signature, body })
    }

    /// Splits the body into its leading `#![…]` attributes and a block with the rest.
    pub(crate) fn split_body(&self) -> (Vec<Attribute>, Group) {
        // Parsing takes time for every token, and most bodies have no such attribute.
        let mut tokens = self.body.stream().into_iter();
        if !tokens.next().is_some_and(|first| is_punct(&first, '#')) {
            return (Vec::new(), self.body.clone());
        }
        let split = |input: ParseStream<'_>| Ok((input.call(Attribute::parse_inner)?, input.parse::<TokenStream>()?));
        match split.parse2(self.body.stream()) {
            Ok((attributes, rest)) if !attributes.is_empty() => (attributes, block(rest, self.body.span())),
            // A rebuilt group would lose the separate spans of its two braces.
            _ => (Vec::new(), self.body.clone()),
        }
    }
}

/// Matches the `expect_…` method that mockall generates for each method of a mock.
fn is_mock_expectation(signature: &Signature) -> bool {
    signature.asyncness.is_none() && contains_ident(signature.output.to_token_stream(), "Expectation")
}

impl ToTokens for Function {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        let Self { attributes, visibility, signature, body } = self;
        tokens.extend(quote!(#(#attributes)* #visibility #signature #body));
    }
}
