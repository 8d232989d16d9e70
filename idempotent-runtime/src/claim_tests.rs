//! The defaults, limits and errors of the builder.

use std::time::Duration;

use super::{Claim, Error, Isolation, Ties};
use crate::UnixSeconds;
use crate::handler::Handler;

fn claim() -> Claim {
    Claim::new("billing", "evt_1").unwrap()
}

#[test]
fn ties_are_skipped_by_default() {
    assert_eq!([claim().ties, Ties::default()], [Ties::Skip; 2]);
}

#[test]
fn the_retention_is_capped_at_36500_days() {
    for (retention, micros) in [
        (Duration::ZERO, 0),
        (Duration::from_micros(1), 1),
        (Duration::from_micros(3_153_599_999_999_999), 3_153_599_999_999_999),
        (Duration::from_micros(3_153_600_000_000_001), 3_153_600_000_000_000),
        (Duration::MAX, 3_153_600_000_000_000),
    ] {
        assert_eq!(claim().retention(retention).retention_micros(), micros, "{retention:?}");
    }
}

#[test]
fn a_consumer_is_1_to_128_visible_ascii_characters() {
    let of_length = |length| &*"n".repeat(length).leak();
    let build = |consumer| [Claim::new(consumer, 1), Claim::in_sequence(consumer, 1, 1)];
    for valid in ["!", "~", of_length(128)].into_iter().flat_map(build) {
        valid.unwrap();
    }
    for invalid in ["", "a b", "a\t", "a\x7f", "a\u{e9}", of_length(129)].into_iter().flat_map(build) {
        let error = invalid.unwrap_err();
        assert!(matches!(Error::find(&error), Some(Error::InvalidConsumer { .. })), "{error}");
    }
}

#[test]
fn an_option_that_is_set_twice_has_the_later_value() {
    let first = |claim: Claim| {
        let claim = claim.sender("a").fingerprint(1).sequence("a", UnixSeconds(1)).ties(Ties::Run).consecutive_from(1);
        claim
            .retention(Duration::MAX)
            .wait(Duration::MAX)
            .occurred_at(UnixSeconds(1))
            .isolation(Isolation::Serializable)
    };
    let second = |claim: Claim| {
        let claim = claim.sender("b").fingerprint(2).sequence("b", 2).ties(Ties::Skip).consecutive_from(2);
        let claim = claim.retention(Duration::ZERO).wait(Duration::ZERO);
        claim.occurred_at(None::<UnixSeconds>).isolation(Isolation::ReadCommitted)
    };
    for (twice, once) in [(second(first(claim())), second(claim())), (first(second(claim())), first(claim()))] {
        assert_eq!(format!("{twice:?}"), format!("{once:?}"));
        assert_eq!(twice.stored_fingerprint(), once.stored_fingerprint());
    }
}

#[test]
fn the_first_invalid_value_is_reported() {
    for (claim, expected) in [
        (claim().sender("").sequence("", u64::MAX), r#"part: "sender""#),
        (claim().sender("").sender("valid"), r#"part: "sender""#),
        (claim().sequence("", u64::MAX).sender(""), r#"part: "entity""#),
        (claim().sequence("order", u64::MAX).sender(""), "NumberTooLarge"),
        (claim().sequence("order", None::<i64>), "InvalidNumber"),
        (claim().sequence("order", None::<UnixSeconds>), "InvalidNumber"),
        #[cfg(feature = "json")]
        (claim().occurred_at(serde_json::json!(true)), "InvalidTimestamp"),
    ] {
        let error = format!("{:?}", claim.validation_error());
        assert!(error.contains(expected), "{error} instead of {expected}");
    }
}

#[test]
fn only_a_constant_sender_of_the_attribute_labels_metrics() {
    let handler = |sender| Handler { sender, ..Handler::default() };
    assert_eq!(handler("stripe").claim(&[], &[], &[], &[]).label, "stripe");
    assert_eq!(handler("{tenant}").claim(&[], &[&"acme"], &[], &[]).label, "");
    assert_eq!(claim().sender("acme").label, "");
}
