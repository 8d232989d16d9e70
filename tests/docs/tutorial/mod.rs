//! The tutorial, followed from an empty folder to the finished service.

mod deployment;
mod package;
mod reader;
mod redeliver;
mod store_letter;

use std::fs;

use servers::{Server, free_port};

use self::reader::Reader;
use crate::harness::fixture::{page, repository};
use crate::harness::markdown::fenced_blocks;

#[tokio::test]
async fn the_tutorial_ends_in_a_working_service() {
    let mut server = Server::own_postgres().await;
    let (address, _) = server.url().rsplit_once('/').unwrap();
    let page = page("tutorial")
        .replace("127.0.0.1:3000", &format!("127.0.0.1:{}", free_port()))
        .replace("postgres://postgres:secret@localhost:5432", address)
        .replace("/path/to/idempotent", repository().to_str().unwrap());

    let folder = tempfile::tempdir().unwrap();
    let mut reader = Reader::new(folder.path());
    for (language, block) in fenced_blocks(&page) {
        reader.follow(language, block).await;
    }

    // What the page says about the finished service, but does not show.
    assert_eq!(reader.shell("balances").await, "ada 695\nbob 1000\n");
    reader.enter("cargo run --quiet", "listening").await;
    let signed = r#"send "$EVENT" -H "X-Signature: $(sign "$EVENT")""#;
    assert_eq!(reader.shell(r#"send "$EVENT" -H "X-Signature: $(sign other)""#).await, " 401\n");
    // An ignored event has no claim, so its id still runs once its type is one that the service handles.
    for (kind, response) in [("refunded", "ignored 200\n"), ("credited", "processed 200\n")] {
        let event = format!(r#"{{"id": "evt_0", "type": "{kind}", "account": "ada", "cents": 1}}"#);
        assert_eq!(reader.shell(&format!("EVENT='{event}'; {signed}")).await, response);
    }
    // A body that does not parse never reaches the library, so the route has to log it.
    assert_eq!(reader.shell(&format!("(EVENT='{{'; {signed})")).await, "dead letter 200\n");
    reader.service.as_mut().unwrap().wait_for("dead letter: error occurred while decoding: EOF", 1).await;
    server.stop().await;
    assert_eq!(reader.shell(signed).await, "try again 503\n");
    server.restart().await;
    assert_eq!(reader.shell(signed).await, "duplicate 200\n");

    // Without this attribute, serde's error quotes an unknown type, as it does for any other enum in an event.
    reader.follow("diff", "--- src/events.rs\n-    #[serde(other)]\n").await;
    reader.enter("cargo run --quiet", "listening").await;
    let with_nul = r#"{"id": "evt_6", "type": "a\u0000b"}"#;
    for _ in 0..2 {
        assert_eq!(reader.shell(&format!("EVENT='{with_nul}'; {signed}")).await, "dead letter 200\n");
    }
    let errors = reader.shell("psql $DATABASE_URL -At -c 'SELECT error FROM dead_letters'").await;
    assert_eq!(errors.matches(r"a\0b").count(), 2, "{errors}");
    reader.service.take().unwrap().terminate().await;

    // The stated name outlasts a rename of the function.
    for file in ["src/events.rs", "src/webhook.rs"].map(|name| reader.directory.join(name)) {
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("apply(", "book(")).unwrap();
    }
    reader.enter("cargo run --quiet", "listening").await;
    assert_eq!(reader.shell(signed).await, "duplicate 200\n");
}
