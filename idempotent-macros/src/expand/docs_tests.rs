use idempotent_runtime::__private::Handler;
use idempotent_runtime::KeyPart;
use proc_macro2::Span;
use syn::{Ident, LitStr};

use super::{Example, describe_key, examples};
use crate::errors::Errors;
use crate::parse::Template;

fn parse(key: &str) -> Template {
    let event = Ident::new("event", Span::call_site());
    Template::parse(&LitStr::new(key, Span::call_site()), &[event], &mut Errors::default()).expect(key)
}

#[test]
fn the_example_is_what_is_stored() {
    let keys = [
        "{event.id}",
        "order{event.id}",
        "v1/{event.id}:{{{event.part}}}",
        "{event.id}|`",
        "{event.0}-{event.1}_{event.2}.{event.3}\\{event.4}",
    ];
    for key in keys {
        for Example { values, stored } in examples(&parse(key)) {
            let parts = values.iter().map(|value| value as &dyn KeyPart).collect::<Vec<_>>();
            let claim = Handler { key, ..Handler::default() }.claim(&parts, &[], &[], &[]);
            // `Debug` shows the key in its stored form.
            assert!(format!("{claim:?}").contains(&format!("{stored:?}")), "{key}: {stored} is not in {claim:?}");
        }
    }
}

#[test]
fn examples_are_a_markdown_table() {
    let text = describe_key(&parse("v1/{event.id}:{{{event.part}}}"));
    assert!(text.starts_with("| `event.id` | `event.part` | stored key |\n| --- | --- | --- |\n"), "{text}");
    assert!(text.contains("| `42` | `7` | `v1/42:{7}` |\n| `a/b c` | `7` | `v1/a%2Fb%20c:{7}` |\n"), "{text}");
    assert!(text.contains("Within a field, `/`, `:`, `{`, `}`, `%`, spaces and"), "{text}");
    assert!(describe_key(&parse("{event.id}|`")).contains("| `` a`b c `` | `` a%60b%20c\\|` `` |"));
}
