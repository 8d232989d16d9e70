//! Generates the expression that builds the claim of one message.

use proc_macro2::{Literal, Span, TokenStream};
use quote::quote_spanned;

use super::field;
use crate::parse::{Field, Template};
use crate::validate::Options;

pub(super) fn expression(options: &Options, source_hash: u64) -> TokenStream {
    let span = Span::mixed_site();
    let handler = handler(options, source_hash);
    let key = fields(options.key.as_ref()).map(field::reference);
    let sender = fields(options.sender.as_ref()).map(field::reference);
    let entity = fields(entity(options)).map(field::reference);
    let fingerprint = fields(options.fingerprint.as_ref()).map(field::reference);
    let mut claim = quote_spanned! {span=>
        #handler.claim(&[#(#key),*], &[#(#sender),*], &[#(#entity),*], &[#(#fingerprint),*])
    };
    if let Some(occurred_at) = &options.occurred_at {
        let occurred_at = field::reference(occurred_at);
        claim.extend(quote_spanned!(span=> .occurred_at(#occurred_at)));
    }
    if let Some(sequence) = &options.sequence {
        let number = field::reference(&sequence.number);
        claim.extend(quote_spanned!(span=> .number(#number)));
    }
    claim
}

/// Generates the runtime's static description of the handler.
fn handler(options: &Options, source_hash: u64) -> TokenStream {
    let Options { runtime, consumer, catalog_text, .. } = options;
    let key = source(options.key.as_ref());
    let sender = source(options.sender.as_ref());
    let entity = source(entity(options));
    let fingerprint = source(options.fingerprint.as_ref());
    let retention = Literal::u64_unsuffixed(options.retention.seconds());
    let source_hash = Literal::u64_unsuffixed(source_hash);
    quote_spanned! {Span::mixed_site()=>
        #runtime::__private::handler!(
            consumer: #consumer,
            key: #key,
            sender: #sender,
            retention: #retention,
            entity: #entity,
            fingerprint: #fingerprint,
            options: #catalog_text,
            code: #source_hash
        )
    }
}

fn entity(options: &Options) -> Option<&Template> {
    options.sequence.as_ref().map(|sequence| &sequence.entity)
}

fn fields(template: Option<&Template>) -> impl Iterator<Item = &Field> {
    template.into_iter().flat_map(|template| &template.fields)
}

fn source(template: Option<&Template>) -> &str {
    template.map_or("", |template| &template.source)
}
