//! Which values and combinations of options the attribute accepts, and what it passes to the runtime for each value.

use crate::attribute::idempotent;

const KEY: &str = r#"key = "{id}""#;
const EACH: &str = r#"key = "{item}", each = "item in items""#;
const BATCH: &str = r#"batch(name = "all", over = "id")"#;
const FINGERPRINT: &str = r#"fingerprint = "{version}""#;
const ISOLATION: &str = r#"isolation = "serializable""#;

fn sequence(more: &str) -> String {
    format!(r#"sequence(entity = "{{id}}", number = "version", {more})"#)
}

fn expand(options: &[&str]) -> String {
    let item = "async fn grant(_tx: &mut PgConnection, id: u8, version: i64, items: Vec<u8>) -> Result<(), E> {}";
    idempotent(options.join(", ").parse().unwrap(), item.parse().unwrap(), "shop").to_string()
}

/// Returns the expansion of valid options, without spaces.
#[track_caller]
fn expand_valid(options: &[&str]) -> String {
    let expanded = expand(options);
    assert!(expanded.contains("__private :: register"), "{options:?}: {expanded}");
    expanded.replace(' ', "")
}

#[track_caller]
fn assert_is_rejected(options: &[&str], message: &str) {
    let expanded = expand(options);
    assert!(expanded.contains("compile_error") && expanded.contains(message), "{options:?}: {expanded}");
}

#[test]
fn only_a_default_name_needs_a_package() {
    let expand = |options: &str| {
        let item = "async fn r#match(_tx: &mut PgConnection, id: u8) -> Result<(), E> {}";
        idempotent(options.parse().unwrap(), item.parse().unwrap(), "").to_string()
    };
    let refused = expand(KEY);
    assert!(refused.contains("compile_error") && refused.contains(r#"`consumer = \".match\"`"#), "{refused}");
    let stated = expand(&format!(r#"{KEY}, consumer = ".match""#));
    assert!(stated.contains("__private :: register"), "{stated}");
}

#[test]
fn each_value_reaches_the_runtime() {
    for (option, expected) in [
        ("", "retention:::core::option::Option::None,"),
        ("", "has_default_name:true,"),
        (r#"consumer = "shop.grant""#, "has_default_name:false,"),
        (r#"retention = "1s""#, "retention:::core::option::Option::Some(1),"),
        (r#"retention = "6min""#, "retention:::core::option::Option::Some(360),"),
        ("", "has_occurred_at:false,has_replay:false,revision:1i64,"),
        (r#"retention = "1s", occurred_at = "version""#, "has_occurred_at:true,"),
        ("revision = 1", "revision:1i64,"),
        ("revision = 20270105", "revision:20270105i64,"),
        (r#"wait = "0ms""#, "from_millis(0u64)"),
        (r#"wait = "3ms""#, "from_millis(3u64)"),
        (r#"wait = "3s""#, "from_millis(3000u64)"),
        (r#"wait = "3m""#, "from_millis(180000u64)"),
        (r#"wait = "3min""#, "from_millis(180000u64)"),
        (r#"wait = "3h""#, "from_millis(10800000u64)"),
        (r#"wait = "3d""#, "from_millis(259200000u64)"),
        (r#"wait = "3w""#, "from_millis(1814400000u64)"),
        (r#"isolation = "READ COMMITTED""#, "Isolation::ReadCommitted"),
        (r#"isolation = "Repeatable Read""#, "Isolation::RepeatableRead"),
        (r#"isolation = "SERIALIZABLE""#, "Isolation::Serializable"),
        (&sequence("consecutive_from = 0"), ".consecutive_from(0i64)"),
        (&sequence("consecutive_from = 9223372036854775807"), ".consecutive_from(9223372036854775807i64)"),
        (&sequence("consecutive_from = -9223372036854775808"), ".consecutive_from(-9223372036854775808i64)"),
        // This is what keeps a timestamp from compiling.
        (&sequence("consecutive_from = 1"), "countable(&version)"),
    ] {
        let expanded = expand_valid(&[KEY, option]);
        assert!(expanded.contains(expected), "{option}: {expanded}");
    }
}

#[test]
fn each_value_is_named_in_the_handlers_documentation() {
    for (option, expected) in [
        ("", "**Retention** none:"),
        ("revision = 2", "**Revision** 2:"),
        (r#"wait = "0s""#, "**Wait** 0 seconds:"),
        (r#"wait = "1m""#, "**Wait** 1 minute:"),
        (r#"wait = "2h""#, "**Wait** 2 hours:"),
        (r#"isolation = "read committed""#, "**Isolation** read committed:"),
        (ISOLATION, "**Isolation** serializable:"),
        (&sequence(r#"ties = "skip""#), "is greater than the last"),
    ] {
        let expanded = expand(&[KEY, option]);
        assert!(expanded.contains(expected), "{option}: {expanded}");
    }
}

#[test]
fn a_duration_has_at_most_36500_days_in_any_unit() {
    for (option, longest, too_long) in [
        ("wait", "3153600000000ms", "3153600000001ms"),
        ("retention", "3153600000s", "3153600001s"),
        ("retention", "52560000min", "52560001min"),
        ("retention", "876000h", "876001h"),
        ("retention", "5214w", "5215w"),
    ] {
        expand_valid(&[KEY, &format!("{option} = {longest:?}")]);
        assert_is_rejected(&[KEY, &format!("{option} = {too_long:?}")], "cannot exceed 100 years");
    }
}

#[test]
fn a_consumer_is_1_to_128_visible_ascii_characters() {
    for name in ["!", "~", "Billing.{other}", &"n".repeat(128)] {
        assert!(expand_valid(&[KEY, &format!("consumer = {name:?}")]).contains(&format!("consumer:{name:?},")));
    }
    for name in ["", "a b", "a\t", "a\x7f", "a\u{e9}", &"n".repeat(129)] {
        assert_is_rejected(&[KEY, &format!("consumer = {name:?}")], "1 to 128 visible ASCII characters");
    }
}

#[test]
fn the_crate_option_replaces_every_path_to_the_runtime() {
    let (ties, consecutive) = (sequence(r#"ties = "run""#), sequence("consecutive_from = 1"));
    for path in [r#"crate = "facade::inner""#, "crate = facade::inner"] {
        for options in [[path, KEY, BATCH, &consecutive, ISOLATION], [path, EACH, "join", &ties, ""]] {
            let expanded = expand_valid(&options);
            assert!(expanded.contains("facade::inner::") && !expanded.contains("::idempotent_runtime"), "{expanded}");
        }
    }
}

#[test]
fn other_values_are_rejected() {
    for (option, message) in [
        (r#"isolation = "read uncommitted""#, "`isolation` must be"),
        (r#"isolation = """#, "`isolation` must be"),
        (&sequence(r#"ties = "Run""#), "`ties` must be"),
        (&sequence("consecutive_from = 9223372036854775808"), "must fit `i64`"),
        (r#"sequence(entity = "{id}")"#, "malformed `sequence`"),
        (r#"sequence(number = "version")"#, "malformed `sequence`"),
        (r#"sequence(entity = "order", number = "version", ties = "run")"#, "`entity` needs a field in braces"),
        (r#"sequence(entity = "id.order", number = "version", ties = "run")"#, "`entity` is the same for every"),
        (r#"fingerprint = "cents""#, "`fingerprint` is the same for every message"),
        (r#"sender = "id.source""#, "`sender` is the same for every message"),
        (r#"consumer = "billing.{id}""#, "`consumer` is a fixed name"),
        (r#"batch(name = "all")"#, "malformed `batch`"),
        (r#"batch(over = "id")"#, "malformed `batch`"),
        (r#"batch(name = "grant", over = "id")"#, "needs its own name"),
        (r#"each = "item in version""#, "requires a `Vec`"),
        (r#"each = "id in items""#, "already a parameter"),
        ("revision = 0", "`revision` must be at least 1"),
        ("revision = -1", "`revision` must be at least 1"),
        (r#"revision = "2""#, "malformed `revision`"),
        ("revision = 1.5", "malformed `revision`"),
        ("revision", "malformed `revision`"),
        ("replay = false", "malformed `replay`"),
        ("join = false", "malformed `join`"),
        (r#"ties = "run""#, "belongs inside `sequence"),
        (r#"retain = "1d""#, "unknown option `retain`"),
        ("allow", "malformed `allow`"),
        ("allow()", "malformed `allow`"),
        (r#"allow = "query_on_pool""#, "malformed `allow`"),
        (r#"allow("query_on_pool")"#, "malformed `allow`"),
        ("allow(query_on_pool missing_commit)", "malformed `allow`"),
        ("allow(query_on_pool, deprecated)", "unknown rule `deprecated`"),
        (KEY, "duplicate option `key`"),
    ] {
        assert_is_rejected(&[KEY, option], message);
    }
    assert_is_rejected(&[r#"key = "id""#], "`key` is the same for every message");
}

#[test]
fn a_second_allow_adds_its_rules() {
    let options = r#"key = "{id}", sender = "api", replay, fingerprint = "{id}""#;
    let (first, second) = ("allow(replay_without_sender)", "allow(fingerprint_of_the_key)");
    assert_is_rejected(&[options, first], second);
    assert_is_rejected(&[options, second], first);
    let expanded = expand_valid(&[first, options, second]);
    assert!(!expanded.contains(first) && !expanded.contains(second), "{expanded}");
}

#[test]
fn only_the_documented_options_require_a_key() {
    assert_is_rejected(&[], "missing `key`");
    for option in [r#"retention = "1d""#, "replay", FINGERPRINT] {
        assert_is_rejected(&[&sequence(""), option], "requires `key`");
    }
    assert_is_rejected(&[&sequence(r#"ties = "run""#)], "requires `key`");
    for option in [r#"sender = "shop""#, r#"occurred_at = "version""#, r#"wait = "1s""#, ISOLATION, "join", BATCH] {
        expand_valid(&[&sequence(r#"ties = "skip", consecutive_from = 1"#), option]);
    }
}

#[test]
fn a_sequence_with_a_key_requires_ties_or_a_first_number() {
    let each = r#"key = "{item}", each = "item in items", sequence(entity = "{id}", number = "item")"#;
    assert_is_rejected(&[each], "`sequence` requires `ties`");
    for option in ["", "join", "replay", BATCH] {
        assert_is_rejected(&[KEY, &sequence(""), option], "`sequence` requires `ties`");
    }
    for choice in [r#"ties = "skip""#, r#"ties = "run""#, "consecutive_from = 1"] {
        expand_valid(&[KEY, &sequence(choice)]);
    }
    expand_valid(&[&sequence("")]);
}

#[test]
fn a_mistyped_ties_is_not_also_reported_as_missing() {
    for mistake in [r#"tie = "run""#, "ties = run", "ties", r#"ties = "both""#, "consecutive_from"] {
        let expanded = expand(&[KEY, &sequence(mistake)]);
        assert_eq!(expanded.matches("compile_error").count(), 1, "{mistake}: {expanded}");
    }
}

#[test]
fn only_the_documented_options_exclude_each_other() {
    for (options, message) in [
        (vec![EACH, "replay"], "`replay` cannot be used with `each`"),
        (vec![EACH, FINGERPRINT], "`fingerprint` cannot be used with `each`"),
        (vec![EACH, BATCH], "`batch` cannot be used with `each`"),
        (vec![KEY, "join", BATCH], "`batch` cannot be used with `join`"),
        (vec![KEY, "join", ISOLATION], "`isolation` cannot be used with `join`"),
        (vec![KEY, &sequence(r#"ties = "run", consecutive_from = 1"#)], "cannot be used with `consecutive_from`"),
    ] {
        assert_is_rejected(&options, message);
    }
    let with_claim = "async fn grant(_tx: &mut PgConnection, items: Vec<u8>, #[claim] claim: &Claim) -> R {}";
    let expanded = idempotent(EACH.parse().unwrap(), with_claim.parse().unwrap(), "shop").to_string();
    assert!(expanded.contains("`#[claim]` cannot be used with `each`"), "{expanded}");

    let others = r#"sender = "shop", retention = "1d", occurred_at = "version", wait = "1s""#;
    expand_valid(&[others, EACH, ISOLATION]);
    expand_valid(&[others, EACH, "join"]);
    expand_valid(&[others, KEY, "replay", FINGERPRINT, "join"]);
    expand_valid(&[others, KEY, "replay", FINGERPRINT, ISOLATION, BATCH]);
}

#[test]
fn the_options_must_tell_the_messages_of_one_call_apart() {
    assert_is_rejected(&[KEY, r#"each = "item in items""#], "`key` must use `item`");
    assert_is_rejected(&[r#"key = "{version}""#, BATCH], "`key` must use `id`");
    let skipping = sequence(r#"ties = "skip""#);
    assert_is_rejected(&[EACH, &skipping], "`sequence` must use `item`");
    assert_is_rejected(&[EACH, &skipping, r#"sender = "{id}""#], "`sequence` must use `item`");
    expand_valid(&[EACH, r#"sequence(entity = "{item}", number = "version", ties = "skip")"#]);
    expand_valid(&[EACH, r#"sequence(entity = "{id}", number = "item", ties = "skip")"#]);
    expand_valid(&[EACH, &sequence(r#"ties = "run""#)]);
}
