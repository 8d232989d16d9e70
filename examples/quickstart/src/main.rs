//! Delivers messages, some of them twice, to a consumer that is killed repeatedly: `cargo run -p quickstart`.
//!
//! A second consumer gets the same messages and crashes, but its handler has no attribute. Both handlers are in
//! `consumer.rs`. The other files simulate a broker and print the report.

mod broker;
mod consumer;
mod crash;
mod input;
mod report;
mod schedule;

use std::io::{Write as _, stdout};
use std::path::Path;
use std::process::ExitCode;

use tracing_subscriber::filter::LevelFilter;

use crate::broker::Broker;
use crate::consumer::Handler;
use crate::report::{Report, Totals};

const USAGE: &str = r#"Usage: quickstart [FILE]

Delivers messages to a consumer that is killed before and after its commits, and
checks that each message has one effect. Shows what the same crashes do to a
handler without #[idempotent]. Uses temporary SQLite databases.

Arguments:
  [FILE]  One JSON object per line, such as {"delivery": "order-1"}. Lines with
          the same "delivery" are duplicates. Default: 100 sample messages.

Options:
  -h, --help  Print this help"#;

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_max_level(LevelFilter::WARN).with_writer(std::io::stderr).init();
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
        [] => run(&sample_messages()).await,
        [option, ..] if option.to_string_lossy().starts_with('-') && !Path::new(option).exists() => {
            anyhow::bail!("unknown option {}\n\n{USAGE}", option.display())
        }
        [file] => run(&input::read_messages(Path::new(file))?).await,
        // The broker starts each consumer as a child process.
        [command, database] if command == Handler::WithAttribute.command() => {
            consumer::run(Handler::WithAttribute, &database.to_string_lossy()).await
        }
        [command, database] if command == Handler::WithoutAttribute.command() => {
            consumer::run(Handler::WithoutAttribute, &database.to_string_lossy()).await
        }
        _ => anyhow::bail!("expected at most one file\n\n{USAGE}"),
    }
}

/// Returns the ids of a hundred messages, with every third one repeated.
fn sample_messages() -> Vec<String> {
    let mut ids = Vec::new();
    for number in 0..100 {
        let id = format!("order-{number}");
        if number % 3 == 0 {
            ids.push(id.clone());
        }
        ids.push(id);
    }
    ids
}

async fn run(ids: &[String]) -> anyhow::Result<()> {
    if ids.is_empty() {
        writeln!(stdout(), "The file has no messages, so this shows the crashes with a sample.\n")?;
        deliver(&["sample".to_owned()]).await?;
        writeln!(stdout(), "\nFrom the file:")?;
        return Totals::default().print_summary();
    }
    let totals = deliver(ids).await?;
    totals.print_comparison()?;
    totals.print_summary()
}

/// Delivers the messages to both consumers, shows the first few, and checks the effects of the one with the attribute.
async fn deliver(ids: &[String]) -> anyhow::Result<Totals> {
    let folder = tempfile::tempdir()?;
    let deliveries = schedule::deliveries(ids);
    let mut with_attribute = Broker::start(Handler::WithAttribute, folder.path())?;
    let mut without_attribute = Broker::start(Handler::WithoutAttribute, folder.path())?;
    let report = Report::new(&with_attribute.database, &without_attribute.database, &deliveries)?;

    report.print_heading()?;
    for delivery in &deliveries {
        with_attribute.deliver(delivery)?;
        without_attribute.deliver(delivery)?;
        if delivery.is_shown {
            report.print_delivery(delivery).await?;
        }
    }
    let not_shown = deliveries.iter().filter(|delivery| !delivery.is_shown).count();
    if not_shown > 0 {
        writeln!(stdout(), "... and {not_shown} more")?;
    }

    without_attribute.finish()?;
    let totals = report.into_totals(with_attribute.finish()?).await?;
    let Totals { distinct, effects, .. } = totals;
    anyhow::ensure!(effects == distinct, "expected {distinct} effects, found {effects}");
    Ok(totals)
}
