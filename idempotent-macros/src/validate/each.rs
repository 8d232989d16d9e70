//! Validates `each = "event in events"`.

use proc_macro2::{Ident, Span};
use syn::{Error, LitStr};

use super::handler::{Handler, Parameter};
use crate::syntax::{shadowable, type_name};

pub(crate) struct Each {
    /// The name that templates use for one item.
    pub(crate) item: Ident,
    /// The name of `parameter` in the rewritten signature.
    pub(crate) items: Ident,
    pub(crate) parameter: Parameter,
}

impl Each {
    pub(super) fn validate(literal: &LitStr, handler: &Handler) -> syn::Result<Self> {
        let span = literal.span();
        let Some((mut item, items)) = split(&literal.value()) else {
            return Err(Error::new(span, r#"malformed `each` option; expected `each = "event in events"`"#));
        };
        if handler.variable_names().any(|name| *name == item) {
            return Err(Error::new(span, format!("`{item}` is already a parameter; choose another name for the item")));
        }
        let Some(parameter) = handler.message_parameters().find(|parameter| parameter.name() == Some(&items)) else {
            return Err(Error::new(span, format!("cannot find the parameter `{items}`")));
        };
        if type_name(&parameter.syntax.ty).is_none_or(|name| name != "Vec") {
            let message = "`each` requires a `Vec`, because the body receives only the new items";
            return Err(Error::new_spanned(&parameter.syntax.ty, message));
        }
        item.set_span(Span::mixed_site().located_at(span));
        let items = parameter.name().map_or(items, shadowable);
        Ok(Self { item, items, parameter })
    }

    /// Returns the variables that templates can use: one item instead of the whole `Vec`.
    pub(super) fn variables(&self, handler: &Handler) -> Vec<Ident> {
        let others = handler.variable_names().filter(|variable| **variable != self.items);
        std::iter::once(&self.item).chain(others).cloned().collect()
    }
}

fn split(text: &str) -> Option<(Ident, Ident)> {
    let (item, items) = text.split_once(" in ")?;
    Some((syn::parse_str(item).ok()?, syn::parse_str(items).ok()?))
}
