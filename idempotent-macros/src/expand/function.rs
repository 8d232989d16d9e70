//! Rewrites the handler as a call to the runtime, with the user's body as the closure.

use proc_macro2::{Group, Ident, Span, TokenStream};
use quote::quote_spanned;

use super::claim::{self, Registration};
use super::{attributes, closure, docs, signature};
use crate::parse::Function;
use crate::syntax::block;
use crate::validate::{Each, Handler, Options};

pub(super) fn expand(mut function: Function, handler: &Handler, options: &Options, source_hash: u64) -> Function {
    let span = Span::mixed_site();
    let runtime = &options.runtime;
    function.signature = signature::rewrite(handler, options);
    attributes::remove_claim_from_skip(&mut function.attributes, handler);
    let documented_names = docs::rename_parameters(&mut function);
    function.attributes.push(docs::handler_section(&function.attributes, options));
    if options.batch.is_some() {
        function.attributes.push(attributes::allow_dead_code());
    }

    let mut claim = claim::expression(handler, options, Registration::Register { source_hash });
    if let Some(Each { item, items, .. }) = &options.each {
        claim = quote_spanned!(span=> #runtime::__private::claims(&#items, |#item| #claim));
    }
    let (inner_attributes, body) = function.split_body();
    let bind_claim = closure::bind_claim(handler);
    let wrapped_body = closure::wrap_body(handler, &closure::bindings(handler, options), &body);
    let call = call_runtime(handler, options, &handler_closure(options, &wrapped_body));
    let statements = quote_spanned! {span=>
        #(#inner_attributes)*
        #documented_names
        let __claim = &#claim;
        #bind_claim
        return #call;
    };
    function.body = block(statements, body.span());
    function
}

fn handler_closure(options: &Options, body: &Group) -> TokenStream {
    let span = Span::mixed_site();
    if options.join {
        // The runtime needs the borrow back; its `process_joined` explains why.
        quote_spanned! {span=>
            move |__joined, __work| async move {
                let __transaction = &mut *__joined;
                let __result = async move #body.await;
                (__joined, __result)
            }
        }
    } else {
        quote_spanned!(span=> async move |__transaction, __work| #body)
    }
}

fn call_runtime(handler: &Handler, options: &Options, closure: &TokenStream) -> TokenStream {
    let span = closure::result_span(handler);
    let runtime = options.runtime.located_at(span);
    let database = signature::database_name(handler, options);
    let (call, report) = match options {
        Options { each: Some(_), .. } => ("each", "report_each"),
        Options { replay: true, .. } => ("replay", "report_single"),
        _ => ("single", "report_single"),
    };
    let process = if options.join { "process_joined" } else { "process" };
    let [call, process, report] = [call, process, report].map(|name| Ident::new(name, span));
    // Calling a public function such as `deliver` would compile two more futures for each handler.
    quote_spanned! {span=>
        #runtime::__private::#report(
            #runtime::__private::#process(#database, #runtime::__private::Call::#call(__claim), #closure).await
        )
    }
}
