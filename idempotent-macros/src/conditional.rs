//! Edits attributes one at a time, also where a `cfg_attr` holds several.

use proc_macro2::{TokenStream, TokenTree};
use quote::quote;
use syn::parse::Parser as _;
use syn::punctuated::Punctuated;
use syn::{Attribute, Meta, MetaList, Token};

use crate::syntax::is_punct;

/// Keeps the attributes for which `keep` returns `true`. It may also change them.
///
/// It is called for the contents of a `cfg_attr`, and not for the `cfg_attr` itself, which goes once it is empty.
pub(crate) fn retain(attributes: &mut Vec<Attribute>, keep: impl Fn(&mut Meta) -> bool) {
    attributes.retain_mut(|attribute| retain_within(&mut attribute.meta, &keep));
}

/// Returns the `#[cfg]` attributes, under which their item exists.
pub(crate) fn conditions(attributes: &[Attribute]) -> Vec<Attribute> {
    let mut conditions = attributes.to_vec();
    retain(&mut conditions, |meta| meta.path().is_ident("cfg"));
    conditions
}

fn retain_within(meta: &mut Meta, keep: &impl Fn(&mut Meta) -> bool) -> bool {
    if let Meta::List(list) = meta
        && let Some((predicate, contents)) = split_cfg_attr(list)
    {
        let mut contents = Vec::from_iter(contents);
        contents.retain_mut(|content| retain_within(content, keep));
        list.tokens = quote!(#predicate, #(#contents),*);
        return !contents.is_empty();
    }
    keep(meta)
}

fn split_cfg_attr(list: &MetaList) -> Option<(TokenStream, Punctuated<Meta, Token![,]>)> {
    if !list.path.is_ident("cfg_attr") {
        return None;
    }
    let mut tokens = list.tokens.clone().into_iter();
    let predicate = tokens.by_ref().take_while(|token: &TokenTree| !is_punct(token, ',')).collect();
    let contents = Punctuated::parse_terminated.parse2(tokens.collect()).ok()?;
    Some((predicate, contents))
}
