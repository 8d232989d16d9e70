//! Compares the library with hand-written SQL and with its previous release. See `docs/benchmarks.md`.
//!
//! [`cases`] defines each row of the table as a ratio of two trials. [`rounds`] interleaves the trials and runs each in
//! a child process, which executes [`throughput`] or [`bulk`]. [`report`] and [`chart`] present the results.
#![allow(clippy::cast_precision_loss, reason = "counts become rates and ratios")]

mod backend;
mod baseline;
mod bulk;
mod capacity;
mod cases;
mod chart;
mod engine;
mod handlers;
mod latency;
mod report;
mod rounds;
mod throughput;
mod trial;

use std::path::Path;
use std::process::ExitCode;
use std::{env, fs};

use crate::engine::Engine;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const USAGE: &str = "\
usage: cargo bench -p bench -- [DATABASE]... [GROUP]... [--rounds=N]
       cargo bench -p bench -- [DATABASE]... CLAIMS

DATABASE  postgres, mariadb or sqlite
GROUP     batch, shared, bulk, duplicates, single, release or redis (needs redis-server; runs only if named)
CLAIMS    fill a table with this many claims, then measure its size and a purge

A run without arguments also writes docs/benchmarks.svg.";

#[tokio::main]
async fn main() -> ExitCode {
    // Cargo appends `--bench`.
    let arguments = env::args().skip(1).filter(|argument| argument != "--bench").collect::<Vec<_>>();
    let result = match arguments.as_slice() {
        [flag, index, url] if flag == "--trial" => rounds::run_child(index, url).await,
        [flag] if flag == "--help" || flag == "-h" => {
            println!("{USAGE}");
            Ok(())
        }
        arguments => run(arguments).await,
    };
    if let Err(error) = result {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run(arguments: &[String]) -> Result<()> {
    let mut cases = cases::all();
    let mut engines = Vec::new();
    let mut groups = Vec::new();
    let mut round_count = None;
    let mut claims = None;
    for argument in arguments {
        if let Some(engine) = Engine::parse(argument) {
            engines.push(engine);
        } else if cases.iter().any(|case| case.group == argument) {
            groups.push(argument.as_str());
        } else if let Some(Ok(count @ 1..)) = argument.strip_prefix("--rounds=").map(str::parse::<usize>) {
            round_count = Some(count);
        } else if let Ok(count @ 1..) = argument.parse::<usize>() {
            claims = Some(count);
        } else {
            return Err(format!("invalid argument `{argument}`\n\n{USAGE}").into());
        }
    }
    if engines.is_empty() {
        engines.extend(Engine::ALL);
    }
    if let Some(claims) = claims {
        return capacity::run(&engines, claims).await;
    }
    cases.retain(|case| if groups.is_empty() { case.group != "redis" } else { groups.contains(&case.group) });

    let mut results = Vec::new();
    for engine in engines {
        let samples = rounds::measure(engine, &cases, round_count).await?;
        report::print_details(&cases, &samples);
        results.push(samples);
    }
    report::print_table(&cases, &results);
    if arguments.is_empty() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/benchmarks.svg");
        fs::write(path, chart::render(&results)?)?;
    }
    Ok(())
}
