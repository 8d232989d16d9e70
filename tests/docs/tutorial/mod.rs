//! Follows the tutorial from an empty folder: writes its files, runs its commands, and compares what they print.

use std::fs;
use std::path::{Path, PathBuf};

use servers::{Server, Service, free_port};
use tokio::process::Command;

use crate::harness::compiler::rustc;
use crate::harness::fixture::{page, repository};
use crate::harness::markdown::fenced_blocks;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    Program,
    Tests,
}

/// Someone who follows the page, with the service in one terminal and a shell in another.
struct Reader {
    directory: PathBuf,
    /// The variables and functions that the shell has been given so far.
    definitions: String,
    service: Option<Service>,
}

impl Reader {
    async fn follow(&mut self, language: &str, block: &str) {
        match language {
            "rust" | "sql" | "toml" => fs::write(self.named_file(block), block).unwrap(),
            "diff" => apply_diff(&self.named_file(block), block),
            "console" => {
                for entry in format!("\n{block}").replace("\\\n", "").split("\n$ ").skip(1) {
                    let (command, expected) = entry.split_once('\n').unwrap_or((entry, ""));
                    assert_prints(command, &self.enter(command, expected).await, expected);
                }
            }
            "log" => self.service.as_mut().unwrap().wait_for(block.trim(), 1).await,
            "text" => {} // a diagram
            _ => panic!("the test does not know what to do with a `{language}` block"),
        }
    }

    /// Returns the file that is named in the first line of a listing.
    fn named_file(&self, block: &str) -> PathBuf {
        let (_, name) = block.lines().next().unwrap().split_once(' ').unwrap();
        self.directory.join(name)
    }

    /// Enters a command, and returns what it prints.
    async fn enter(&mut self, command: &str, expected: &str) -> String {
        if let Some(directory) = command.strip_prefix("cd ") {
            self.directory.push(directory);
            String::new()
        } else if command.starts_with("export ") || command.contains("() {") {
            self.definitions.extend([command, "\n"]);
            String::new()
        } else if command == "cargo run --quiet" {
            let program = self.build(Target::Program).await;
            if expected.starts_with("listening") { self.start(&program).await } else { self.shell(&program).await }
        } else if command == "cargo test --quiet" {
            let tests = self.build(Target::Tests).await;
            self.shell(&format!("{tests} --quiet")).await
        } else {
            self.shell(command).await
        }
    }

    /// Stops the service, compiles the package, and returns the command that runs it.
    async fn build(&mut self, target: Target) -> String {
        if let Some(mut service) = self.service.take() {
            service.kill().await;
        }
        let url = self.shell("printf %s $DATABASE_URL").await;
        let executable = self.directory.join("credits");
        // Only the dependencies that the page's manifest names.
        let manifest = fs::read_to_string(self.directory.join("Cargo.toml")).unwrap().replace('-', "_");
        let mut rustc = rustc("credits", "credits", |name| manifest.contains(&format!("\n{name} = ")));
        rustc.arg(if cfg!(snapshot_rust) { "--deny=warnings" } else { "--cap-lints=allow" });
        rustc.args(["src/main.rs", "-o"]).arg(&executable).args((target == Target::Tests).then_some("--test"));
        rustc.env("CARGO_MANIFEST_DIR", &self.directory).env("DATABASE_URL", url).env_remove("SQLX_OFFLINE");
        crate::readme::run(&self.directory, &mut rustc);
        format!("'{}'", executable.display())
    }

    async fn start(&mut self, program: &str) -> String {
        let script = format!("{}exec {program}", self.definitions);
        let service = self.service.insert(Service::new("bash").arg("-c").arg(script).env("NO_COLOR", "1"));
        service.start_until("listening").await;
        // The log's own lines start with a time.
        service.log().lines().filter(|line| !line.starts_with(char::is_numeric)).collect::<Vec<_>>().join("\n")
    }

    async fn shell(&self, command: &str) -> String {
        let mut bash = Command::new("bash");
        bash.arg("-c").arg(format!("{}{command}", self.definitions)).current_dir(&self.directory);
        // Git sets these for hooks, and they would point `cargo new` at the real repository.
        bash.env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE").env_remove("GIT_WORK_TREE");
        let output = bash.output().await.unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{command}\n{stdout}{}", String::from_utf8_lossy(&output.stderr));
        stdout
    }
}

/// Applies each hunk, which must match the file in one place.
fn apply_diff(file: &Path, diff: &str) {
    let mut text = fs::read_to_string(file).unwrap();
    let (_, hunks) = diff.split_once('\n').unwrap();
    for hunk in hunks.split("@@\n") {
        let without = |sign| hunk.split_inclusive('\n').filter(move |line| !line.starts_with(sign));
        let [old, new]: [String; 2] = ['+', '-'].map(|sign| without(sign).map(|line| &line[1..]).collect());
        assert_eq!(text.matches(&old).count(), 1, "{hunk}");
        text = text.replace(&old, &new);
    }
    fs::write(file, text).unwrap();
}

/// Compares the lines that are not blank. On the page, `…` stands for the rest of the output.
fn assert_prints(command: &str, printed: &str, expected: &str) {
    let [printed, expected] = [printed, expected]
        .map(|text| text.lines().map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n"));
    match expected.strip_suffix('…') {
        Some(start) => assert!(printed.starts_with(start), "{command}\n{printed}"),
        None => assert_eq!(printed, expected, "{command}"),
    }
}

#[tokio::test]
async fn the_tutorial_ends_in_a_working_service() {
    let mut server = Server::own_postgres().await;
    let (address, _) = server.url().rsplit_once('/').unwrap();
    let page = page("tutorial")
        .replace("127.0.0.1:3000", &format!("127.0.0.1:{}", free_port()))
        .replace("postgres://postgres:secret@localhost:5432", address)
        .replace("/path/to/idempotent", repository().to_str().unwrap());

    let folder = tempfile::tempdir().unwrap();
    let mut reader = Reader {
        directory: folder.path().to_owned(),
        definitions: "unset LISTEN RUST_LOG\nexport no_proxy=127.0.0.1 PSQLRC=/dev/null\n".to_owned(),
        service: None,
    };
    for (language, block) in fenced_blocks(&page) {
        reader.follow(language, block).await;
    }

    // What the page says about the finished service, but does not show.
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

    // After a rename, the service does not start, and prints the line that keeps its claims.
    for file in ["src/events.rs", "src/webhook.rs"].map(|name| reader.directory.join(name)) {
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("apply(", "book(")).unwrap();
    }
    let program = reader.build(Target::Program).await;
    // If it did start, the address would end it with another error.
    let error = reader.shell(&format!("! LISTEN=invalid {program} 2>&1")).await;
    assert!(error.contains(r#"consumer = "credits.apply""#), "{error}");
}
