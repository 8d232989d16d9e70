//! A claim gives the key, sender and entity under which its rows are stored.

use std::assert_matches;
use std::collections::BTreeSet;

use idempotent_runtime::{Claim, Error, KeyPart, Outcome, Template, Ties, deliver, idempotent};
use sqlx::{AssertSqlSafe, Transaction};

use crate::suite::harness::{WEEK, World, claim, random};
use crate::{Db, KEY};

const OK: sqlx::Result<()> = Ok(());

#[idempotent(key = "{id}", sender = "{sender}", sequence(entity = "{entity}", number = "number", ties = "skip"))]
async fn with_text(
    _tx: &mut Transaction<'_, Db>,
    id: &str,
    sender: &str,
    entity: &str,
    number: i64,
) -> sqlx::Result<()> {
    OK
}

#[idempotent(key = "{id}", sender = "{sender}", sequence(entity = "{entity}", number = "number", ties = "skip"))]
async fn with_bytes(
    _tx: &mut Transaction<'_, Db>,
    id: &[u8],
    sender: &[u8],
    entity: &[u8],
    number: i64,
) -> sqlx::Result<()> {
    OK
}

#[idempotent(
    key = "order-{id}",
    sender = "eu/{sender}",
    sequence(entity = "{sender}:{entity}", number = "number", ties = "skip")
)]
async fn with_templates(
    _tx: &mut Transaction<'_, Db>,
    id: &str,
    sender: &str,
    entity: &str,
    number: i64,
) -> sqlx::Result<()> {
    OK
}

#[idempotent(key = "{id}", sequence(entity = "{entity}", number = "number", ties = "skip"))]
async fn without_sender(_tx: &mut Transaction<'_, Db>, id: &str, entity: &str, number: i64) -> sqlx::Result<()> {
    OK
}

/// Returns text that is not blank. Its stored form may need escaping, and may be on either side of a length limit.
fn random_text(random: &mut fastrand::Rng) -> String {
    const PIECES: [&str; 16] = ["a", "A", "7", " ", "%", "%20", "-", ":", "/", "'", "\\", "\"", "\0", "\n", "ü", "🔑"];
    let padding = random.choice([1, 1, 1, 120, 126, 128, 246, 253, 255, 1_000]).unwrap();
    let pieces: String = (0..random.usize(..5)).map(|_| random.choice(PIECES).unwrap()).collect();
    pieces + &"x".repeat(padding)
}

/// Deletes the rows whose primary key has these values, and returns their number.
async fn delete(world: &World, table: &str, column: &str, [consumer, sender, name]: [&str; 3]) -> u64 {
    let [a, b, c] = if <Db as sqlx::Database>::NAME == "MySQL" { ["?"; 3] } else { ["$1", "$2", "$3"] };
    let sql = format!("DELETE FROM {table} WHERE consumer = {a} AND sender = {b} AND {column} = {c}");
    let query = sqlx::query(AssertSqlSafe(sql)).bind(consumer).bind(sender).bind(name);
    query.execute(&world.pool).await.unwrap().rows_affected()
}

#[tokio::test]
async fn the_stored_forms_find_exactly_the_rows_of_a_message() -> sqlx::Result<()> {
    let world = World::new().await;
    let mut random = random();
    let (mut ids, mut entities, mut claims) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    while ids.len() < 25 {
        let [id, sender, entity] = [(); 3].map(|()| random_text(&mut random));
        if entities.contains(&entity) || !ids.insert(id.clone()) {
            continue;
        }
        entities.insert(entity.clone());
        let bytes = [&id, &sender, &entity].map(|text| [text.as_bytes(), &[random.u8(..)]].concat());
        with_text(&world.pool, &id, &sender, &entity, 1).await?;
        with_bytes(&world.pool, &bytes[0], &bytes[1], &bytes[2], 1).await?;
        with_templates(&world.pool, &id, &sender, &entity, 1).await?;
        without_sender(&world.pool, &id, &entity, 1).await?;

        let by_templates = Claim::new("tests", Template::new("order-{id}", &[&id])?)?
            .sender(Template::new("eu/{sender}", &[&sender])?)
            .sequence(Template::new("{sender}:{entity}", &[&sender, &entity])?, 1);
        claims.extend([
            ("tests.with_text", Claim::new("tests", &id)?.sender(&sender).sequence(&entity, 1)),
            ("tests.with_bytes", Claim::new("tests", &bytes[0])?.sender(&bytes[1]).sequence(&bytes[2], 1)),
            ("tests.with_templates", by_templates),
            ("tests.without_sender", Claim::new("tests", &id)?.sequence(&entity, 1)),
        ]);
    }

    for (consumer, claim) in claims {
        let (key, sender, entity) = (claim.stored_key()?, claim.stored_sender()?, claim.stored_entity()?);
        let claims = delete(&world, "processed_messages", crate::KEY, [consumer, sender, key]).await;
        let positions = delete(&world, "processed_messages_positions", "entity", [consumer, sender, entity]).await;
        assert_eq!((claims, positions), (1, 1), "{consumer}: {claim:?}");
    }
    assert_eq!((world.claims().await, world.positions().await), (0, 0));
    Ok(())
}

#[tokio::test]
async fn a_record_is_imported_again_only_if_its_claim_is_deleted_by_the_stored_key() {
    let world = World::new().await;
    for id in ["ACME 0042", "Müller"] {
        world.deliver(id).await.unwrap();
        let claim = claim(id);
        for (key, deleted, outcome) in
            [(id, 0, Outcome::Duplicate), (claim.stored_key().unwrap(), 1, Outcome::Processed(()))]
        {
            // MySQL refuses to compare the column with text that is not ASCII.
            if key.is_ascii() {
                assert_eq!(delete(&world, "processed_messages", crate::KEY, ["tests", "", key]).await, deleted);
            }
            assert_eq!(world.deliver(id).await.unwrap(), outcome, "{key}");
        }
    }
}

#[tokio::test]
async fn an_invalid_claim_gives_the_error_of_its_delivery() {
    let world = World::new().await;
    let valid = || claim("m").sender("stripe").sequence("order", 3);
    for invalid in [
        valid().sender(""),
        valid().sender(" \t"),
        valid().sender(None::<&str>),
        valid().sender(("eu", "")),
        valid().sequence("", 3),
        valid().sequence("order", u64::MAX),
        valid().retention(WEEK).occurred_at(serde_json::json!("soon")),
        valid().consecutive_from(4),
        valid().consecutive_from(1).ties(Ties::Run),
        Claim::in_sequence("tests", "order", 3).unwrap().ties(Ties::Run),
    ] {
        let expected = deliver(&world.pool, &invalid, async |_| OK).await.unwrap_err();
        for stored in [invalid.stored_key(), invalid.stored_sender(), invalid.stored_entity()] {
            assert_eq!(format!("{:?}", stored.unwrap_err()), format!("{expected:?}"));
        }
    }
}

#[test]
fn only_a_missing_sender_has_a_stored_form() {
    let (keyed, keyless) = (claim("m"), Claim::in_sequence("tests", "order", 1).unwrap());
    assert_eq!((keyed.stored_sender().unwrap(), keyless.stored_sender().unwrap()), ("", ""));
    for (stored, name) in [(keyless.stored_key(), "key"), (keyed.stored_entity(), "entity")] {
        let error = stored.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::MissingKey { part, .. }) if part == name, "{error}");
    }
}

#[tokio::test]
async fn a_newtype_or_an_option_escapes_a_tuple_or_a_template_again() -> sqlx::Result<()> {
    #[derive(KeyPart)]
    struct Wrapped<T>(T);

    let world = World::new().await;
    let pair = ("a b", 1);
    let template = Template::new("{name}:{number}", &[&pair.0, &pair.1])?;
    for (id, part) in [("tuple", &pair as &(dyn KeyPart + Sync)), ("template", &template)] {
        assert_eq!(Claim::new("tests", part)?.stored_key()?, "a%20b:1");
        deliver(&world.pool, &claim(id).fingerprint(part), async |_| OK).await?;

        for wrapped in [&Wrapped(part) as &(dyn KeyPart + Sync), &Some(part)] {
            assert_eq!(Claim::new("tests", wrapped)?.stored_key()?, "a%2520b:1");
            let in_template = |value| Claim::new("tests", Template::new("{pair}", &[value])?);
            assert_eq!(in_template(wrapped)?.stored_key()?, in_template(part)?.stored_key()?);

            world.run("DELETE FROM processed_messages WHERE sender = 'wrapped'").await;
            deliver(&world.pool, &claim(id).sender("wrapped").fingerprint(wrapped), async |_| OK).await?;
            let fingerprints =
                format!("SELECT count(DISTINCT fingerprint) FROM processed_messages WHERE {KEY} = '{id}'");
            assert_eq!(world.number(&fingerprints).await, 2, "{id}");
        }
    }
    Ok(())
}
