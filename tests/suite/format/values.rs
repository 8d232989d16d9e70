//! The keys of derived types, and the UUIDs that other services store.

use std::assert_matches;

use idempotent_runtime::{Claim, Error, KeyPart, UnixSeconds};

use crate::suite::harness::claim;

#[derive(KeyPart)]
struct Newtype<T>(T);

#[derive(KeyPart)]
struct Named {
    id: i8,
}

#[derive(KeyPart)]
enum Kind {
    PaidOut,
    HTTPError2Xx,
    r#Type,
    ÜberÄnderung,
    #[key_part(" Paid-Out")]
    Renamed,
}

#[test]
fn derived_types_keep_their_keys() {
    let cases: [(&dyn KeyPart, &str, &str); _] = [
        (&Named { id: -7 }, "-7", "-7"),
        (&Newtype("A b"), "A b", "A%20b"),
        (&Newtype(b" \xff"), "20ff", "20ff"),
        (&Newtype(Some(Newtype(7))), "7", "7"),
        // As in a placeholder, the tuple is escaped twice.
        (&Newtype(("a b", 1)), "a%20b:1", "a%2520b:1"),
        (&Kind::PaidOut, "paid_out", "paid_out"),
        (&Kind::HTTPError2Xx, "h_t_t_p_error2_xx", "h_t_t_p_error2_xx"),
        (&Kind::r#Type, "type", "type"),
        (&Kind::ÜberÄnderung, "über_änderung", "%C3%BCber_%C3%A4nderung"),
        (&Kind::Renamed, " Paid-Out", "%20Paid-Out"),
    ];
    for (value, text, stored) in cases {
        assert_eq!(value.key_part().as_deref(), Some(text));
        assert_eq!(Claim::new("tests", value).unwrap().stored_key().unwrap(), stored);
    }

    let missing: [&dyn KeyPart; _] = [&Newtype(None::<u8>), &Newtype(" "), &None::<Named>, &None::<Kind>];
    for value in missing {
        let error = Claim::new("tests", value).unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
    }
}

#[test]
fn idempotency_keys_keep_their_values() -> sqlx::Result<()> {
    for (claim, purpose, expected) in [
        (claim("a"), "", "141638f5-a516-85f4-aa70-52cc06048add"),
        (claim("a"), " Gebühr", "00587fc2-34b6-84c8-a0b8-99e61943ab94"),
        (claim("a b").sender("e u"), "pay", "9d5d7d17-c95d-8a03-b4ba-71fb0efe8fd5"),
        (claim(&"a".repeat(256)), "pay", "c8afec8d-1512-80b2-9542-fb8245900edb"),
        (Claim::new("other", "a")?, "pay", "6e5f9538-7c98-87c4-be30-62abac4d849b"),
        // A position counts only without a key.
        (claim("a").sequence("order", 5).fingerprint(1), "", "141638f5-a516-85f4-aa70-52cc06048add"),
        (Claim::in_sequence("tests", "a b", -15)?.sender("eu"), "pay", "53c600f4-4b4b-892b-9de7-420f8357c674"),
        (Claim::in_sequence("tests", "a", UnixSeconds(2))?, "pay", "b27bf5e4-7d7e-8860-999b-1507ce10c3cd"),
    ] {
        assert_eq!(claim.idempotency_key(purpose), expected, "{claim:?}");
    }
    Ok(())
}
