//! Generates the code that makes the compiler print a warning.

use proc_macro2::{Ident, Span, TokenStream};
use quote::quote_spanned;

use crate::runtime::Runtime;
use crate::validate::Variable;

pub(super) struct Warning<'a> {
    /// The name of the deprecated method, which the compiler prints before the message.
    pub(super) rule: &'static str,
    /// The user's tokens to underline.
    pub(super) span: Span,
    /// What goes wrong, and what to write instead.
    pub(super) message: String,
    pub(super) condition: Condition<'a>,
}

/// What a parameter's type must be for a warning to appear.
#[derive(Clone, Copy)]
pub(super) enum Condition<'a> {
    Always,
    IsKeyPart(&'a Variable),
    /// Bytes do not count: they are one value, such as a signature.
    IsList(&'a Variable),
}

impl Warning<'_> {
    /// Returns a block that calls one of two methods, of which the condition selects the deprecated one.
    pub(super) fn into_statement(self, runtime: &Runtime) -> TokenStream {
        let span = Span::mixed_site();
        let private = quote_spanned!(span=> #runtime::__private);
        let (attributes, answer) = match self.condition {
            Condition::Always => (&[][..], quote_spanned!(span=> #private::Yes)),
            Condition::IsKeyPart(Variable { name, conditions, .. }) => {
                (&conditions[..], quote_spanned!(span=> #private::probe(&#name).is_key_part()))
            }
            Condition::IsList(Variable { name, conditions, .. }) => {
                let probe = quote_spanned!(span=> #private::probe(&#name));
                (&conditions[..], quote_spanned!(span=> #probe.is_list_and(#probe.is_not_bytes())))
            }
        };
        let note = format!("{}. To keep the code as it is, put `#[allow(deprecated)]` on the handler", self.message);
        let method = Ident::new(self.rule, span);
        let called = Ident::new(self.rule, self.span);
        quote_spanned! {span=>
            #(#attributes)*
            {
                use #private::Fallback as _;
                struct __Warning<A>(A);
                impl __Warning<#private::Yes> {
                    #[deprecated(note = #note)]
                    const fn #method(self) {}
                }
                impl __Warning<#private::No> {
                    const fn #method(self) {}
                }
                __Warning(#answer).#called();
            };
        }
    }
}
