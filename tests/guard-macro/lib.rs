//! An attribute such as an application would put beside `#[idempotent]`.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Makes a function panic before its body runs, unless the condition holds.
///
/// # Panics
///
/// Panics if the item is not a function with a body.
#[proc_macro_attribute]
pub fn require(condition: TokenStream, function: TokenStream) -> TokenStream {
    let mut tokens = Vec::from_iter(function);
    let Some(TokenTree::Group(body)) = tokens.pop() else { panic!("`#[require]` needs a function with a body") };

    let mut statements: TokenStream = "::core::assert!".parse().unwrap();
    statements.extend([Group::new(Delimiter::Parenthesis, condition)]);
    statements.extend([";".parse().unwrap(), body.stream()]);
    let mut guarded = Group::new(Delimiter::Brace, statements);
    guarded.set_span(body.span());

    tokens.push(guarded.into());
    tokens.into_iter().collect()
}
