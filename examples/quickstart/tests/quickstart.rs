//! Runs the command on its sample messages, on files in many encodings, and on bad input.

use std::process::{Command, Output};

/// Three deliveries of two messages, whose ids differ only in an accent.
const LINES: &str = "{\"delivery\":\"café\"}\n{\"delivery\":\"cafè\"}\n{\"delivery\":\"caf\\u00e9\"}\n";

fn run(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quickstart")).args(arguments).output().unwrap()
}

fn run_on_file(content: &[u8]) -> Output {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("messages.jsonl");
    std::fs::write(&path, content).unwrap();
    run(&[path.to_str().unwrap()])
}

#[track_caller]
fn success(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
fn assert_fails(output: &Output, expected: &str) {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(output.stdout.is_empty(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains(expected), "expected {expected:?} in {output:?}");
}

fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(to_bytes).collect()
}

fn run_on_ids(ids: &[&str]) -> String {
    let lines: Vec<_> = ids.iter().map(|id| serde_json::json!({ "delivery": id }).to_string()).collect();
    success(run_on_file(lines.join("\n").as_bytes()))
}

#[track_caller]
fn assert_shows_both_crashes(report: &str) {
    let row = |event| report.lines().find(|line| line.contains(event)).expect(report);
    assert_eq!(row("killed between write and commit").matches(" 0 parcels").count(), 2, "{report}");
    assert_eq!(row("killed between commit and ack").matches(" 1 parcel").count(), 2, "{report}");
}

#[test]
fn each_sample_message_has_one_effect() {
    let expected = "\
Each message should ship one parcel. Two consumers get the same messages,
and are killed at the same points.

message  what happens                     with #[idempotent]    without it
order-0  delivered                        1 parcel              1 parcel
order-0  sent again                       1 parcel (duplicate)  2 parcels
order-1  killed between write and commit  0 parcels             0 parcels
order-1  redelivered                      1 parcel              1 parcel
order-2  killed between commit and ack    1 parcel              1 parcel
order-2  redelivered                      1 parcel (duplicate)  2 parcels
... and 142 more

Crashes in all: 7 before the commit, and 7 after it.
Without the attribute: 141 effects, 41 too many.

With #[idempotent]:
148 deliveries of 100 distinct messages, to a consumer that was killed 14 times:
41 duplicates skipped, 7 deliveries cut off, 100 effects
";
    assert_eq!(success(run(&[])), expected);
}

#[test]
fn a_few_messages_are_enough_for_both_crashes() {
    let inputs: &[(&[&str], usize)] = &[
        (&["a"], 1),
        (&["a", "a", "a"], 1),
        (&["a", "b"], 2),
        (&["a", "b", "c"], 3),
        (&["a", "a", "a", "a", "a", "a", "b", "b", "a", "c"], 3),
    ];
    for (ids, distinct) in inputs {
        let report = run_on_ids(ids);
        assert_shows_both_crashes(&report);
        // Each crash adds a delivery, and the one after the commit adds a duplicate.
        let (deliveries, duplicates) = (ids.len() + 2, ids.len() - distinct + 1);
        let totals = format!(
            "Crashes in all: 1 before the commit, and 1 after it.\n\
             Without the attribute: {} effects, {duplicates} too many.\n\n\
             With #[idempotent]:\n\
             {deliveries} deliveries of {distinct} distinct messages, to a consumer that was killed 2 times:\n\
             {duplicates} duplicates skipped, 1 deliveries cut off, {distinct} effects\n",
            ids.len() + 1
        );
        assert!(report.ends_with(&totals), "{ids:?}: {report}");
    }
}

#[test]
fn ids_are_printed_as_one_short_line_of_text() {
    let report = run_on_ids(&["\u{1b}[2J\n'; --\0", &"é".repeat(5000)]);
    assert!(report.contains(r"\u{1b}[2J\n\'; --\0"), "{report}");
    assert!(report.lines().all(|line| line.chars().count() < 120 && !line.contains(char::is_control)), "{report}");
    assert!(report.ends_with(", 2 effects\n"), "{report}");
}

#[test]
fn other_fields_of_a_line_are_ignored() {
    let report = success(run_on_file(br#"{"delivery":"a","kill_at":5}"#));
    assert!(report.ends_with(", 1 effects\n"), "{report}");
}

#[test]
fn encodings_and_line_endings_give_the_same_result() {
    let with_bom = format!("\u{feff}{LINES}");
    let files: &[(&str, Vec<u8>)] = &[
        ("UTF-8", LINES.into()),
        ("byte order mark", with_bom.clone().into()),
        ("concatenated files", with_bom.replace('\n', "\n\u{feff}").into()),
        ("CRLF", LINES.replace('\n', "\r\n").into()),
        ("CR", LINES.replace('\n', "\r").into()),
        ("no final newline", LINES.trim_end().into()),
        ("blank lines", format!("\n{}", LINES.replace('\n', " \n\n \t\u{a0}\n")).into()),
        ("DOS end of file", format!("{LINES}\u{1a}").into()),
        ("UTF-16LE", utf16(&with_bom.replace('\n', "\r\n"), u16::to_le_bytes)),
        ("UTF-16BE", utf16(&with_bom, u16::to_be_bytes)),
        ("unmarked UTF-16LE", utf16(LINES, u16::to_le_bytes)),
        ("unmarked UTF-16BE", utf16(LINES, u16::to_be_bytes)),
        ("Windows-1252", LINES.chars().map(|c| u8::try_from(c).unwrap()).collect()),
    ];
    for (name, content) in files {
        let report = success(run_on_file(content));
        assert!(report.contains("\n5 deliveries of 2 distinct messages"), "{name}: {report}");
        assert!(report.ends_with(", 2 effects\n"), "{name}: {report}");
    }
}

#[test]
fn an_empty_file_has_no_effects_and_shows_the_crashes_with_a_sample() {
    for content in ["", "\n \n"] {
        let report = success(run_on_file(content.as_bytes()));
        assert!(report.starts_with("The file has no messages"), "{report}");
        assert_shows_both_crashes(&report);
        assert!(report.ends_with(", 0 effects\n"), "{report}");
    }
}

#[test]
fn a_bad_line_is_reported_with_its_file_and_number() {
    let lines: &[(&[u8], &str)] = &[
        (b"order-1", "each line must be a JSON object"),
        (br#"["order-1"]"#, "each line must be a JSON object"),
        (br#"{"delivery":"order"#, "EOF while parsing a string at column 18"),
        (br#"{"id":"order-1"}"#, "missing field `delivery`"),
        (br#"{"delivery":null}"#, "invalid type: null"),
        (br#"{"delivery":" "}"#, "`delivery` is blank"),
        (br#"{"delivery":"a"}{"delivery":"b"}"#, "trailing characters"),
        (b"{\"delivery\":\"caf\xE9\"}", "invalid UTF-8"),
    ];
    for (line, reason) in lines {
        for ending in ["\n", "\r\n", "\r"] {
            let content = [LINES.replace('\n', ending).as_bytes(), ending.as_bytes(), line].concat();
            assert_fails(&run_on_file(&content), &format!("messages.jsonl:5: {reason}"));
        }
    }
}

#[test]
fn an_undecodable_file_is_reported() {
    let mut truncated = utf16(LINES, u16::to_le_bytes);
    truncated.pop();
    assert_fails(&run_on_file(&truncated), "messages.jsonl:3: invalid UTF-16LE");
    assert_fails(&run_on_file(b"\xFF\xFE\0\0{\0\0\0"), "UTF-32 is not supported");
}

#[test]
fn the_consumer_logs_the_librarys_warnings() {
    let folder = tempfile::tempdir().unwrap();
    let input = folder.path().join("input");
    std::fs::write(&input, r#"{"delivery":" "}"#).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_quickstart"))
        .args(["consume", &format!("sqlite:{}?mode=rwc", folder.path().join("db").display())])
        .stdin(std::fs::File::open(input).unwrap())
        .output()
        .unwrap();
    assert_fails(&output, " WARN ");
    assert_fails(&output, " idempotent_runtime");
}

#[test]
fn help_and_bad_arguments() {
    assert!(success(run(&["--help"])).starts_with("Usage: quickstart [FILE]"));
    assert!(success(run(&["-h"])).starts_with("Usage: quickstart [FILE]"));
    assert_fails(&run(&["--fast"]), "unknown option --fast");
    assert_fails(&run(&["a", "b"]), "at most one file");
    assert_fails(&run(&["missing.jsonl"]), "cannot read missing.jsonl");
}
