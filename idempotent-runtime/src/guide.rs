//! The user guide. Start with [`guarantees`], [`keys`] and [`errors`], and look up the rest as you need it.
#![allow(clippy::doc_markdown, reason = "product names are not identifiers")]

/// Declares a module for each Markdown page.
///
/// A page links to another with a definition such as `[keys]: keys.md`. The first definition of a label wins, so
/// `links.txt` redirects these links to modules in rustdoc.
///
/// A page links to an API item by its path from the crate's root, without a definition. `links.txt` defines the names
/// that are ambiguous there.
///
/// The pages are not doctests: `tests/docs` compiles their code and runs it against real databases.
macro_rules! pages {
    ($($page:ident),* $(,)?) => {$(
        #[cfg(not(doctest))]
        pub mod $page {
            #![doc = concat!(include_str!("guide/links.txt"), "\n", include_str!(concat!("guide/", stringify!($page), ".md")))]

            #[cfg(doc)]
            #[allow(unused_imports, reason = "only the page's links use it")]
            use crate::*;
        }
    )*};
}

pages! {
    batches,
    errors,
    guarantees,
    http,
    keys,
    moving,
    observability,
    operating,
    order,
    scale,
    services,
    tenants,
    testing,
    transactions,
    transports,
    upgrading,
}
