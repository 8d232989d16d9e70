//! Delivers messages, some of them twice, to a consumer that is killed repeatedly: `cargo run -p quickstart`.
//!
//! The handler is in `consumer.rs`. The other files simulate a broker.

mod broker;
mod consumer;
mod input;

use std::path::Path;
use std::process::ExitCode;

use sqlx::SqlitePool;

use crate::consumer::Message;

const USAGE: &str = r#"Usage: quickstart [FILE]

Delivers messages to a consumer that is killed repeatedly, and checks that each
message has one effect. Uses a temporary SQLite database.

Arguments:
  [FILE]  One JSON object per line, such as {"delivery": "order-1"}. Lines with
          the same "delivery" are duplicates. Default: 100 sample messages.

Options:
  -h, --help  Print this help"#;

#[tokio::main]
async fn main() -> ExitCode {
    match run_command().await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run_command() -> anyhow::Result<()> {
    let arguments = std::env::args_os().skip(1).collect::<Vec<_>>();
    if arguments.iter().any(|argument| argument == "--help" || argument == "-h") {
        println!("{USAGE}");
        return Ok(());
    }
    match arguments.as_slice() {
        [] => run(sample_messages()).await,
        [option, ..] if option.to_string_lossy().starts_with('-') && !Path::new(option).exists() => {
            anyhow::bail!("unknown option {}\n\n{USAGE}", option.display())
        }
        [file] => run(input::read_messages(Path::new(file))?).await,
        // The broker starts the consumer as a child process.
        [command, database] if command == "consume" => consumer::run(&database.to_string_lossy()).await,
        _ => anyhow::bail!("expected at most one file\n\n{USAGE}"),
    }
}

/// Returns a hundred messages, with every third one repeated.
fn sample_messages() -> Vec<Message> {
    let mut messages = Vec::new();
    for number in 0..100 {
        let message = Message { delivery: format!("order-{number}") };
        if number % 3 == 0 {
            messages.push(message.clone());
        }
        messages.push(message);
    }
    messages
}

/// Delivers the messages, and reports what the consumer's database contains afterwards.
async fn run(messages: Vec<Message>) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let database = format!("sqlite:{}?mode=rwc", folder.path().join("quickstart.db").display());
    let kills = tokio::task::block_in_place(|| broker::deliver(&database, &messages))?;

    let (deliveries, distinct, duplicates, effects): (i64, i64, i64, i64) = sqlx::query_as(
        "SELECT count(*),
                count(DISTINCT id),
                count(*) FILTER (WHERE outcome = 'duplicate'),
                (SELECT count(*) FROM parcels)
         FROM deliveries",
    )
    .fetch_one(&SqlitePool::connect(&database).await?)
    .await?;
    let cut_off = deliveries - duplicates - effects;
    println!("{deliveries} deliveries of {distinct} distinct messages, to a consumer that was killed {kills} times:");
    println!("{duplicates} duplicates skipped, {cut_off} deliveries cut off, {effects} effects");
    anyhow::ensure!(effects == distinct, "expected {distinct} effects, found {effects}");
    Ok(())
}
