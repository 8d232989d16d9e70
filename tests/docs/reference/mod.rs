//! Compares the section that rustdoc shows for a handler with the keys that the handler stores.

use std::fs;

use idempotent_runtime::{Claim, Template};

use crate::readme::{cargo, package, run, target};

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    text.split_once(start).expect(start).1.split_once(end).expect(end).0
}

/// Returns the key that the runtime stores for a field with this text, in the template that the section shows.
fn stored_key(section: &str, text: &str) -> String {
    let template = between(section, "<strong>Key</strong> <code>", "</code>");
    let claim = Claim::new("reference", Template::new(template, &[&text]).unwrap()).unwrap();
    claim.stored_key().unwrap().to_owned()
}

/// Returns the signature on a function's page, without markup or white space.
fn signature(page: &str) -> String {
    let markup = between(page, r#"item-decl">"#, "</pre>");
    let text: String = markup.split('<').map(|part| part.split_once('>').map_or(part, |(_, text)| text)).collect();
    text.replace("&lt;", "<").replace("&gt;", ">").replace("&amp;", "&").split_whitespace().collect()
}

/// `ship` has a doc comment, and `bill` has none.
fn assert_signatures_are_shown() {
    let page = |name| fs::read_to_string(target().join(format!("doc/stored/fn.{name}.html"))).unwrap();
    for (handler, batch, error) in [("ship", "ship_all", "Error"), ("bill", "bill_all", "Box<dynError>")] {
        assert!(page(handler).contains("<strong>Key</strong> <code>{order}</code>"), "{handler}");
        let (single, batch) = (signature(&page(handler)), signature(&page(batch)));
        assert!(single.contains("(pool:&SqlitePool,order:&str,carrier:u8"), "{single}");
        assert!(batch.contains("(pool:&SqlitePool,messages:&[&str],carrier:u8"), "{batch}");
        assert!(batch.ends_with(&format!("->Result<Vec<Outcome<u8>>,BatchError<u8,{error}>>")), "{batch}");
    }
}

#[test]
fn rustdoc_shows_the_signatures_and_the_stored_keys_of_text_bytes_a_tuple_and_an_enum() {
    let package = package("stored");
    fs::write(package.path().join("src/main.rs"), include_str!("program.rs")).unwrap();
    run(package.path(), cargo("doc").arg("--no-deps"));
    assert_signatures_are_shown();
    let claims = run(package.path(), &mut cargo("run"));
    assert_eq!(claims.lines().count(), 13);
    for expected in ["bytes|3432|3432", "tuple|42:7|pair:42%3A7", "variant|invoice_paid|kind.v_1/invoice%5Fpaid"] {
        assert!(claims.lines().any(|claim| claim == expected), "{claims}");
    }

    for claim in claims.lines() {
        let [handler, text, stored] = claim.split('|').collect::<Vec<_>>().try_into().unwrap();
        let section = fs::read_to_string(target().join(format!("doc/stored/fn.{handler}.html"))).unwrap();
        assert_eq!(stored, stored_key(&section, text), "{claim}");

        let cells: Vec<_> = section.split("<td>").skip(1).map(|cell| between(cell, "<code>", "</code>")).collect();
        assert_eq!(cells.len(), 4);
        for example in cells.chunks(2) {
            assert_eq!(stored_key(&section, example[0]), example[1]);
        }
    }
}
