//! `#[derive(KeyPart)]` for newtypes and enums without fields.

use proc_macro2::{Ident, Span, TokenStream};
use quote::quote_spanned;
use syn::spanned::Spanned as _;
use syn::{Attribute, Data, DataEnum, DeriveInput, Fields, LitStr, parse_quote_spanned};

use crate::errors::Errors;
use crate::runtime::Runtime;

/// Implements the trait even after an error, so that uses of the type cause no follow-up errors.
pub(crate) fn derive(input: TokenStream) -> TokenStream {
    let mut input = match syn::parse2::<DeriveInput>(input) {
        Ok(input) => input,
        Err(error) => return error.into_compile_error(),
    };
    let span = Span::mixed_site();
    let mut errors = Errors::default();
    let runtime = runtime(&input.attrs, &mut errors);
    let mut forward_part = None;
    let text = match &input.data {
        Data::Struct(data) if data.fields.len() == 1 => {
            for attribute in data.fields.iter().flat_map(|field| key_part_attributes(&field.attrs)) {
                errors.report(attribute, "`#[key_part]` is not allowed on a field");
            }
            // Tuples, bytes and JSON values have content that their text alone does not capture.
            let part = call_on_field("__part", &data.fields, &runtime);
            forward_part = Some(quote_spanned!(span=> fn __part(&self) -> #runtime::__private::Part<'_> { #part }));
            call_on_field("key_part", &data.fields, &runtime)
        }
        Data::Enum(data) => {
            let arms = match_arms(data, &mut errors);
            let text = quote_spanned!(span=> #runtime::__private::Cow::Borrowed(match *self { #arms }));
            quote_spanned!(span=> ::core::option::Option::Some(#text))
        }
        Data::Struct(_) | Data::Union(_) => {
            errors.report(
                &input.ident,
                "`KeyPart` can only be derived for a struct with one field or an enum without fields; list the \
                 fields in the template instead",
            );
            quote_spanned!(span=> ::core::option::Option::None)
        }
    };
    // Only a generic field needs a bound. A concrete one is checked in the method body, which gives a better error.
    if let (Data::Struct(data), Some(_)) = (&input.data, input.generics.type_params().next()) {
        let bounds =
            data.fields.iter().map(|field| &field.ty).map(|ty| parse_quote_spanned!(span=> #ty: #runtime::KeyPart));
        let bounds = bounds.collect::<Vec<syn::WherePredicate>>();
        input.generics.make_where_clause().predicates.extend(bounds);
    }
    let name = &input.ident;
    let errors = errors.into_compile_errors();
    let (impl_generics, type_generics, where_clause) = input.generics.split_for_impl();
    // The user may have written the same bound.
    quote_spanned! {span=>
        #errors
        #[automatically_derived]
        #[allow(clippy::trait_duplication_in_bounds)]
        impl #impl_generics #runtime::KeyPart for #name #type_generics #where_clause {
            fn key_part(&self) -> ::core::option::Option<#runtime::__private::Cow<'_, ::core::primitive::str>> {
                #text
            }
            #forward_part
        }
    }
}

/// Calls a `KeyPart` method on the only field. An error points at the field's type.
fn call_on_field(method: &str, fields: &Fields, runtime: &Runtime) -> TokenStream {
    let member = fields.members().next();
    let ty = fields.iter().next().map(|field| &field.ty);
    let span = Span::mixed_site().located_at(ty.span());
    let runtime = runtime.located_at(span);
    let method = Ident::new(method, span);
    quote_spanned!(span=> #runtime::KeyPart::#method(&self.#member))
}

fn key_part_attributes(attributes: &[Attribute]) -> impl Iterator<Item = &Attribute> {
    attributes.iter().filter(|attribute| attribute.path().is_ident("key_part"))
}

/// Returns the path from `#[key_part(crate = path)]`, or the default.
fn runtime(attributes: &[Attribute], errors: &mut Errors) -> Runtime {
    let mut runtime = Runtime::default();
    for attribute in key_part_attributes(attributes) {
        let result = attribute.parse_nested_meta(|option| {
            if !option.path.is_ident("crate") {
                return Err(option.error("expected `crate = path`; `#[key_part(\"…\")]` belongs on a variant"));
            }
            runtime = option.value()?.parse()?;
            Ok(())
        });
        errors.record(result);
    }
    runtime
}

/// Generates `Self::Created => "created",` for each variant.
fn match_arms(data: &DataEnum, errors: &mut Errors) -> TokenStream {
    let mut used_texts = Vec::new();
    let arms = data.variants.iter().map(|variant| {
        let name = &variant.ident;
        let mut text = snake_case(&name.to_string());
        for attribute in key_part_attributes(&variant.attrs) {
            match attribute.parse_args::<LitStr>() {
                Ok(given) => text = given.value(),
                Err(_) => errors.report(attribute, "expected a string, as in `#[key_part(\"created\")]`"),
            }
        }
        if !variant.fields.is_empty() {
            errors.report(&variant.fields, "`KeyPart` cannot be derived for a variant with fields");
        }
        if text.trim().is_empty() || used_texts.contains(&text) {
            errors.report(
                name,
                format!("the text {text:?} is blank or already in use; choose another with `#[key_part(\"…\")]`"),
            );
        }
        let arm = quote_spanned!(Span::mixed_site()=> Self::#name { .. } => #text,);
        used_texts.push(text);
        arm
    });
    arms.collect()
}

/// Matches serde's `rename_all = "snake_case"`.
fn snake_case(name: &str) -> String {
    let mut text = String::new();
    for char in name.trim_start_matches("r#").chars() {
        if char.is_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.extend(char.to_lowercase());
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn snake_case_matches_serde() {
        let written = ["Created", "PaidOut", "ABTest", "r#In", "V2"].map(super::snake_case);
        assert_eq!(written, ["created", "paid_out", "a_b_test", "in", "v2"]);
    }
}
