//! The stored forms of a claim, and timestamps that serde reads.

use idempotent_runtime::{Claim, Error, Template, UnixMillis, UnixSeconds};

#[test]
fn a_claim_gives_its_stored_forms() -> sqlx::Result<()> {
    let claim = Claim::new("shop", "café 1")?.sender("Zoë").sequence(Template::new("order:{id}", &[&"a:b-c"])?, 7);
    let forms: [sqlx::Result<&str>; 3] = [claim.stored_key(), claim.stored_sender(), claim.stored_entity()];
    assert_eq!(forms.map(Result::unwrap), ["caf%C3%A9%201", "Zo%C3%AB", "order:a%3Ab-c"]);
    Ok(())
}

#[test]
fn a_claim_may_lack_a_part() -> sqlx::Result<()> {
    let (keyed, ordered) = (Claim::new("shop", 1)?, Claim::in_sequence("shop", "orders", 1)?);
    assert_eq!(keyed.stored_sender()?, "");
    for error in [keyed.stored_entity().unwrap_err(), ordered.stored_key().unwrap_err()] {
        assert!(matches!(Error::find(&error), Some(Error::MissingKey { consumer: "shop", .. })), "{error}");
    }
    Ok(())
}

#[test]
fn unix_times_deserialize() {
    let (seconds, millis): (UnixSeconds, UnixMillis) = serde_json::from_str("[1760000000, 1760000000123]").unwrap();
    assert_eq!((seconds.0, millis.0), (1_760_000_000, 1_760_000_000_123));
}
