//! The parts of the errors' texts that depend on their fields, and the errors that callers cannot build.

use std::error::Error as _;

use sqlx::error::ErrorKind;

use super::{Error, LossKind};
use crate::Disposition::{self, DeadLetter, Retry};
use crate::{http_status, is_transient};

#[test]
fn the_text_follows_the_fields() {
    let (consumer, index) = ("shop", Some(3));
    let missing = |index| Error::MissingKey { consumer, part: "id".to_owned(), index };
    for (error, text) in [
        (missing(None), "the message has no `id`, which `shop`"),
        (missing(Some(0)), "the message at index 0 has no `id`"),
        (Error::Expired { consumer, index }, "at index 3 is older"),
        (Error::FutureTimestamp { consumer, index }, "at index 3: its `occurred_at`"),
        (Error::PredecessorFailed { consumer, index: 3 }, "at index 3 has the same entity"),
        (
            Error::SequenceGap { consumer, expected: 5, number: 7, index },
            "expected number 5 of this entity, but the message at index 3 has number 7",
        ),
        (
            Error::BelowFirstNumber { consumer, first: 7, number: 5, index },
            "`consecutive_from = 7`, but the message at index 3 has number 5",
        ),
        (Error::TransactionLost { consumer, claim_kept: true }, "a redelivery would be skipped"),
        (Error::TransactionLost { consumer, claim_kept: false }, "may have autocommitted"),
        (Error::ValueTooLarge { bytes: 1_048_577 }, "is 1048577 bytes"),
        (Error::ValueTooLarge { bytes: 1_048_576 }, "the limit is 127 levels"),
        (Error::NotMigrated { source: sqlx::Error::InvalidArgument("no table".to_owned()) }, "at startup (no table)"),
    ] {
        assert!(error.to_string().contains(text), "{error}");
    }
}

#[test]
fn a_cause_is_in_the_text_or_is_the_source() {
    let explained = Error::NotMigrated { source: sqlx::Error::Configuration("rename it".into()) };
    assert_eq!(explained.to_string(), "rename it");
    assert!(explained.source().is_none());

    let unknown = Error::CommitUnknown { consumer: "shop", source: sqlx::Error::WorkerCrashed };
    assert!(matches!(unknown.source().unwrap().downcast_ref(), Some(sqlx::Error::WorkerCrashed)));
}

#[test]
fn the_kind_of_a_loss_decides_and_its_variant_is_still_found() {
    for (kind, expected, text) in [
        (LossKind::Transient, (true, Retry, 503), "after a lost connection or a deadlock"),
        (LossKind::Outlived, (false, DeadLetter, 500), "check for its writes"),
    ] {
        let error = kind.error("shop");
        assert!(error.to_string().contains(text), "{error}");
        assert_eq!(error.as_database_error().unwrap().kind(), ErrorKind::Other);
        // A transparent wrapper exposes only the source.
        for error in [&error, error.source().unwrap()] {
            assert_eq!((is_transient(error), Disposition::of(error), http_status(error)), expected, "{kind:?}");
            assert!(matches!(Error::find(error), Some(Error::TransactionLost { consumer: "shop", claim_kept: false })));
        }
    }
}
