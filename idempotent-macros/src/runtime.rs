//! The path by which generated code reaches `idempotent_runtime`.

use proc_macro2::{Span, TokenStream, TokenTree};
use quote::ToTokens;
use syn::parse::{Parse, ParseStream};
use syn::{LitStr, Path, parse_quote_spanned};

#[derive(Clone)]
pub(crate) struct Runtime(Path);

impl Runtime {
    /// Returns the path located at `span`, so that errors in the generated code point there.
    pub(crate) fn located_at(&self, span: Span) -> TokenStream {
        let relocate = |mut token: TokenTree| {
            token.set_span(token.span().located_at(span));
            token
        };
        self.to_token_stream().into_iter().map(relocate).collect()
    }

    /// Returns the path for a link in documentation, or `None` if it starts with `$crate`, which rustdoc cannot resolve.
    pub(crate) fn doc_path(&self) -> Option<String> {
        let names = self.0.segments.iter().map(|segment| segment.ident.to_string()).collect::<Vec<_>>();
        let root = if self.0.leading_colon.is_some() { "::" } else { "" };
        (!names.first()?.starts_with('$')).then(|| root.to_owned() + &names.join("::"))
    }
}

impl Default for Runtime {
    fn default() -> Self {
        Self(parse_quote_spanned!(Span::mixed_site()=> ::idempotent_runtime))
    }
}

/// Accepts a quoted path, as serde does, or a bare one, which `$crate` needs.
impl Parse for Runtime {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        match input.parse::<LitStr>() {
            Ok(quoted) => quoted.parse_with(Path::parse_mod_style).map(Self),
            Err(_) => input.call(Path::parse_mod_style).map(Self),
        }
    }
}

impl ToTokens for Runtime {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        self.0.to_tokens(tokens);
    }
}
