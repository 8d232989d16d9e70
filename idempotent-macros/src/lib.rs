//! The macros of `idempotent-runtime`, which re-exports them. Depend on that crate instead of this one: the generated
//! code uses its private items, and the two are released together.

// Start reading at `attribute`, which runs the stages `parse`, `validate` and `expand`. A stage imports only from earlier
// stages and from `errors`, `runtime` and `syntax`. `expand` also calls `misuse`, whose code it adds to the handler's.
mod attribute;
mod conditional;
mod errors;
mod expand;
mod key_part;
mod misuse;
mod parse;
mod runtime;
mod syntax;
#[cfg(test)]
mod tests;
mod validate;

use proc_macro::TokenStream;

// The first definition of a link's label wins, so `links.txt` redirects the page's links to rustdoc's pages. They are
// URLs because this crate cannot name the items of the runtime, which depends on it.
//
// Those URLs are relative, and docs.rs keeps each crate in a folder of its own, so there this crate's page only links to the
// runtime's. docs.rs sets `docsrs` only for the crate that it is documenting, so the runtime's page gets the whole text.
#[cfg_attr(not(docsrs), doc = concat!(include_str!("links.txt"), "\n", include_str!("idempotent.md")))]
#[cfg_attr(docsrs, doc = concat!(
    "Runs an async message handler once per key. The reference is in [`idempotent-runtime`]",
    "(https://docs.rs/idempotent-runtime/", env!("CARGO_PKG_VERSION"), "/idempotent_runtime/attr.idempotent.html)."
))]
#[proc_macro_attribute]
pub fn idempotent(options: TokenStream, item: TokenStream) -> TokenStream {
    let package = std::env::var("CARGO_PKG_NAME").unwrap_or_default();
    attribute::idempotent(options.into(), item.into(), &package).into()
}

/// Derives `KeyPart` for a struct with one field or an enum without fields.
///
/// A struct uses the text of its field. A variant uses its name in `snake_case`, unless `#[key_part("…")]` overrides it.
/// Keep the text when you rename a variant, or its messages will be processed again.
///
/// ```
/// use idempotent_runtime::KeyPart;
///
/// #[derive(KeyPart)]
/// struct OrderId(u64);
///
/// #[derive(KeyPart)]
/// enum Kind {
///     Created,
///     #[key_part("cancelled")]
///     Canceled,
/// }
///
/// assert_eq!(OrderId(7).key_part().as_deref(), Some("7"));
/// assert_eq!(Kind::Created.key_part().as_deref(), Some("created"));
/// assert_eq!(Kind::Canceled.key_part().as_deref(), Some("cancelled"));
/// ```
///
/// `#[key_part(crate = path)]` on the type sets the path to `idempotent_runtime`, if it is renamed or re-exported.
#[proc_macro_derive(KeyPart, attributes(key_part))]
pub fn derive_key_part(input: TokenStream) -> TokenStream {
    key_part::derive(input.into()).into()
}
