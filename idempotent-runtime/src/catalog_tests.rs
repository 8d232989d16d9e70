//! How handlers are named and listed.

use super::{Catalog, Registration, format_duration};
use crate::handler::Handler;

fn registration(consumer: &'static str, marker_path: fn() -> &'static str) -> Registration {
    let handler = Handler { consumer, ..Handler::default() };
    Registration { handler, marker_path, package: Some("my-shop"), line: 7, source_hash: 0 }
}

#[test]
fn a_default_name_is_the_package_and_the_function() {
    let path = || "my_shop::Orders::pay::{{closure}}::{{closure}}::Marker";
    assert_eq!(registration("my-shop.pay", path).location(), "my_shop::Orders::pay, line 7");
    assert_eq!(registration("my-shop.pay", path).default_prefix(), Some("my-shop."));
    assert_eq!(registration("my-shop.match", || "my_shop::r#match::Marker").default_prefix(), Some("my-shop."));
    for chosen in ["pay", "shop.pay", "my-shop-pay", "my-shoppay", "my-shop.repay", "my-shop.pays", "my-shop.eu.pay"] {
        assert_eq!(registration(chosen, path).default_prefix(), None, "{chosen}");
    }
}

#[test]
fn a_retention_is_shown_in_the_largest_unit_that_divides_it() {
    for (seconds, text) in [(1, "1s"), (60, "1m"), (90, "90s"), (3600, "1h"), (90_000, "25h"), (86_400, "1d")] {
        assert_eq!(format_duration(seconds), text);
    }
}

#[test]
fn a_bar_in_a_template_does_not_end_its_cell() {
    let handler = Handler { consumer: "shop", key: "{a}|{b}", retention: 1, ..Handler::default() };
    let text = Catalog(vec![Box::leak(Box::new(handler))]).to_string();
    let rows: Vec<_> = text.lines().skip(1).collect();
    assert_eq!(rows, ["|---|---|---|---|---|---|---|", r"| shop |  | {a}\|{b} |  |  | 1s |  |"]);
}
