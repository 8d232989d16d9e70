//! What each outcome says about its delivery.

use super::Outcome;

#[test]
fn every_method_answers_for_every_outcome() {
    for (outcome, expected) in [
        (Outcome::Processed(7), ("processed", true, false, Some(7))),
        (Outcome::Replayed(7), ("replayed", false, true, Some(7))),
        (Outcome::Duplicate, ("duplicate", false, true, None)),
        (Outcome::Stale, ("stale", false, false, None)),
    ] {
        assert_eq!((outcome.as_str(), outcome.is_processed(), outcome.is_duplicate(), outcome.value()), expected);
    }
}
