//! The rows of the table of edits. Each handler of a release stands for one row.

use super::{Handler, KEY, OCCURRED_AT, Release, SEQUENCE, Site, events, handler, handler_with_body};

#[tokio::test]
async fn each_refused_edit_stops_before_a_message_runs() {
    let key_and = |more: &str| format!("{KEY}, {more}");
    let retention = |text: &str| format!("{KEY}, {OCCURRED_AT}, retention = {text:?}");
    let (key, sequence) = (KEY.to_owned(), SEQUENCE.to_owned());
    let rows = [
        ("add_sender", key.clone(), key_and(r#"sender = "{event.tenant}""#), "`sender`"),
        ("fill_sender", key_and(r#"sender = "acme""#), key_and(r#"sender = "{event.tenant}""#), "`sender`"),
        ("change_sender", key_and(r#"sender = "acme""#), key_and(r#"sender = "Acme""#), "`sender`"),
        ("remove_sender", key_and(r#"sender = "acme""#), key.clone(), "`sender`"),
        ("prefix_key", key.clone(), KEY.replace("\"{", "\"order-{"), "`key`"),
        ("extend_key", key.clone(), KEY.replace("\"{", "\"{event.tenant}:{"), "`key`"),
        ("add_sequence", key.clone(), key_and(SEQUENCE), "`sequence`"),
        ("key_to_sequence", key.clone(), sequence.clone(), "`key` and `sequence`"),
        ("sequence_to_key", sequence.clone(), key.clone(), "`key` and `sequence`"),
        ("remove_sequence", key_and(SEQUENCE), key.clone(), "`sequence`"),
        ("add_key", sequence.clone(), key_and(SEQUENCE), "`key`"),
        ("remove_key", key_and(SEQUENCE), sequence.clone(), "`key`"),
        ("let_ties_run", sequence.clone(), key_and(&SEQUENCE.replace("skip", "run")), "`key`"),
        ("change_entity", sequence.clone(), SEQUENCE.replace("\"{", "\"order:{"), "`sequence`"),
        ("raise_retention", retention("7d"), retention("30d"), "`retention`"),
        ("keep_forever", retention("7d"), retention("forever"), "`retention`"),
    ];
    let deployed = Release::new(&rows.each_ref().map(|(name, options, ..)| handler(name, options)));
    let edited = Release::new(&rows.each_ref().map(|(name, _, options, _)| handler(name, options)));

    for site in Site::all().await {
        site.run(&deployed, &events(2)).await;
        // A restart does not get past the refusal.
        for _ in 0..2 {
            let error = site.refusal(&edited, &events(3)).await;
            for (name, .., options) in &rows {
                let (_, rest) =
                    error.split_once(&format!("`shop.{name}` differs from an earlier start in ")).expect(name);
                assert_eq!(rest.split([',', '.']).next(), Some(*options), "{name}");
                assert!(error.contains(&format!("`revision = 2` in the attribute of `shop.{name}`")), "{error}");
            }
        }
        site.run(&deployed, &events(3)).await;
        for (name, ..) in &rows {
            site.assert_effects(name, &events(3)).await;
        }
    }
}

/// Returns the name of each handler, with its deployed and its edited version.
fn safe_edits() -> Vec<(&'static str, Handler, Handler)> {
    let edit = |name, old: &str, new: &str| {
        (name, handler(name, &format!("{KEY}, {old}")), handler(name, &format!("{KEY}, {new}")))
    };
    let rewrite = |name, edit: fn(Handler) -> Handler| (name, handler(name, KEY), edit(handler(name, KEY)));
    let each = |name: &str| {
        let body = format!("for event in &events {{ DB::record(tx, {name:?}, event).await?; }} Ok(())");
        handler_with_body(name, &format!(r#"{KEY}, each = "event in events""#), &body)
            .replace("event: &Event", "events: Vec<Event>")
            .replace("(pool, event)", "(pool, vec![event.clone()])")
    };
    vec![
        edit("wait", "", r#"wait = "1s", isolation = "serializable""#),
        edit("batch", "", r#"batch(name = "batch_of_all", over = "event")"#),
        edit("add_fingerprint", "", r#"fingerprint = "{event.order}""#),
        edit("prefix_fingerprint", r#"fingerprint = "{event.order}""#, r#"fingerprint = "v2:{event.version}""#),
        edit("remove_fingerprint", r#"fingerprint = "{event.order}""#, ""),
        edit("add_replay", "", "replay, allow(replay_without_sender)"),
        edit("add_occurred_at", r#"retention = "7d""#, &format!(r#"retention = "1w", {OCCURRED_AT}"#)),
        edit("add_occurred_at_forever", "", &format!(r#"retention = "forever", {OCCURRED_AT}"#)),
        edit("add_retention", "", r#"retention = "7d""#),
        edit("lower", &format!(r#"retention = "30d", {OCCURRED_AT}"#), &format!(r#"retention = "7d", {OCCURRED_AT}"#)),
        edit("state_consumer", "", r#"consumer = "shop.state_consumer""#),
        edit("empty_sender", "", r#"sender = """#),
        edit("same_text", r#"sender = "acme""#, r#"sender = "{event.tenant}", revision = 2"#),
        rewrite("retype_field", |old| old.replace("{event.id}", "{event.id.as_str()}")),
        rewrite("rename_parameter", |old| Handler { source: old.source.replace("event", "message"), ..old }),
        rewrite("move_function", |old| {
            old.replace("key =", r#"consumer = "shop.move_function", key ="#).in_module("inner")
        }),
        rewrite("rename_function", |old| {
            old.replace("key =", r#"consumer = "shop.rename_function", key ="#)
                .replace("rename_function<", "renamed<")
                .replace("rename_function(", "renamed(")
        }),
        rewrite("add_join", |old| {
            let call = "let mut tx = pool.begin().await?; settle(add_join(&mut tx, event).await); tx.commit().await?;";
            old.replace("key =", "join, key =").called_by(call)
        }),
        ("add_each", handler("add_each", KEY), each("add_each")),
        ("remove_each", each("remove_each"), handler("remove_each", KEY)),
    ]
}

#[tokio::test]
async fn no_safe_edit_is_refused_or_repeats_a_message() {
    let rows = safe_edits();
    let mut deployed: Vec<_> = rows.iter().map(|(_, old, _)| old.clone()).collect();
    deployed.push(handler("to_be_removed", KEY));
    let deployed = Release::new(&deployed);
    let edited = Release::new(&rows.iter().map(|(.., new)| new.clone()).collect::<Vec<_>>());

    for site in Site::all().await {
        site.run(&deployed, &events(2)).await;
        let log = site.run(&edited, &events(3)).await;
        assert!(!log.contains("`revision"), "{log}");
        // The rollback raises the retentions that the edit has lowered.
        site.run(&deployed, &events(4)).await;
        site.run(&edited, &events(4)).await;
        for (name, ..) in &rows {
            site.assert_effects(name, &events(4)).await;
        }
    }
}

#[tokio::test]
async fn each_repeats_messages_if_the_key_moves_from_the_list_to_its_items() {
    let body = r#"for event in &events { DB::record(tx, "import", event).await?; } Ok(())"#;
    let import = |options| {
        handler_with_body("import", options, body)
            .replace("event: &Event", "list: &str, events: Vec<Event>")
            .replace("(pool, event)", r#"(pool, "list_1", vec![event.clone()])"#)
    };
    let by_list = Release::new(&[import(r#"key = "{list}""#)]);
    let by_item = Release::new(&[import(r#"key = "{event.id}", each = "event in events""#)]);
    for site in Site::all().await {
        site.run(&by_list, &events(1)).await;
        site.run(&by_item, &events(1)).await;
        site.assert_effects("import", &[events(1), events(1)].concat()).await;
    }
}
