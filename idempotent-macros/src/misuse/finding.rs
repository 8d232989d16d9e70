//! Generates the statement that fails to compile when a rule matches the options or the parameters.

use proc_macro2::{Ident, Span, TokenStream};
use quote::quote_spanned;

use crate::parse::Rule;
use crate::runtime::Runtime;
use crate::validate::Variable;

pub(super) struct Finding<'a> {
    pub(super) rule: Rule,
    /// The user's tokens to underline.
    pub(super) span: Span,
    pub(super) condition: Condition<'a>,
}

/// When a finding is an error.
///
/// If that depends on a parameter's type, the message is in the runtime. Generating it would take a `#[diagnostic::…]`
/// attribute, which does not resolve beside a module of that name or under `#![no_implicit_prelude]`.
pub(super) enum Condition<'a> {
    /// The message says what goes wrong, what to write instead, and how to allow the rule.
    Always {
        message: String,
    },
    IsKeyPart(&'a Variable),
    /// Bytes do not count: they are one value, such as a signature.
    IsList(&'a Variable),
}

impl Finding<'_> {
    pub(super) fn into_statement(self, runtime: &Runtime) -> TokenStream {
        let Variable { name, conditions, span: at_parameter, .. } = match self.condition {
            Condition::Always { message } => return syn::Error::new(self.span, message).into_compile_error(),
            Condition::IsKeyPart(variable) | Condition::IsList(variable) => variable,
        };

        // The compiler underlines both the function and its argument, so the error shows the option and the parameter.
        let span = Span::mixed_site().located_at(*at_parameter);
        let runtime_at_parameter = runtime.located_at(span);
        let probe = quote_spanned!(span=> #runtime_at_parameter::__private::probe(&#name));
        let answer = if matches!(self.condition, Condition::IsList(_)) {
            quote_spanned!(span=> #probe.is_list_and(#probe.is_not_bytes()))
        } else {
            quote_spanned!(span=> #probe.is_key_part())
        };

        let span = Span::mixed_site().located_at(self.span);
        let (runtime, report) = (runtime.located_at(span), Ident::new(self.rule.name(), span));
        quote_spanned! {span=>
            #(#conditions)*
            {
                use #runtime::__private::Fallback as _;
                #runtime::__private::#report(#answer);
            };
        }
    }
}
