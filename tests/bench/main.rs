//! Compares the library with hand-written SQL, other libraries and its previous release. See `docs/benchmarks.md`.
//!
//! [`cases`] defines each row of the table as a ratio of two trials. [`rounds`] repeats them, and [`throughput`] or
//! [`bulk`] measures each in a [`child`] process. [`report`] and [`chart`] present the results.
#![allow(clippy::cast_precision_loss, reason = "counts become rates and ratios")]

mod backend;
mod bulk;
mod capacity;
mod cases;
mod chart;
mod child;
mod constraints;
mod dialect;
mod engine;
mod estimate;
mod functions;
mod group;
mod hand_written;
mod handlers;
mod instructions;
mod latency;
mod options;
mod programs;
mod report;
mod rounds;
mod setups;
mod throughput;
mod trial;
mod turns;
mod worker;

use std::path::Path;
use std::process::ExitCode;
use std::{env, fs};

use tokio::runtime::{Builder, Runtime};

use crate::options::{Options, Task, USAGE};
use crate::trial::Method;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> ExitCode {
    // Cargo appends `--bench`.
    let arguments = env::args().skip(1).filter(|argument| argument != "--bench").collect::<Vec<_>>();
    if let Err(error) = dispatch(&arguments) {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn dispatch(arguments: &[String]) -> Result<()> {
    match arguments {
        [flag, trial, url] if flag == "--trial" => Runtime::new()?.block_on(child::run(trial, url, None)),
        [flag, trial, url, deliveries] if flag == "--trial" => {
            // Idle threads that look for work would add a varying number of instructions.
            let runtime = Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(child::run(trial, url, Some(deliveries.parse()?)))
        }
        [flag] if flag == "--help" || flag == "-h" => {
            println!("{USAGE}");
            Ok(())
        }
        arguments => Runtime::new()?.block_on(run(Options::parse(arguments)?)),
    }
}

async fn run(options: Options) -> Result<()> {
    match options.task {
        Task::Ratios => Box::pin(measure_ratios(&options)).await,
        Task::List => {
            report::print_rows(&options.groups);
            Ok(())
        }
        Task::Build => build_programs(&options),
        Task::Instructions => Box::pin(instructions::run(&options.engines, options.with_baseline)).await,
        Task::Capacity { claims } => capacity::run(&options.engines, claims).await,
    }
}

fn build_programs(options: &Options) -> Result<()> {
    let trials = options.trials();
    if trials.iter().any(|trial| trial.is_baseline()) {
        programs::build_baseline()?;
    }
    if trials.iter().any(|trial| trial.uses(Method::Durare)) {
        programs::build_durare()?;
    }
    Ok(())
}

async fn measure_ratios(options: &Options) -> Result<()> {
    build_programs(options)?;
    let mut results = Vec::new();
    for &engine in &options.engines {
        results.push(rounds::measure(engine, &options.groups, options.rounds).await?);
    }
    report::print_table(&options.groups, options.workers, &results);
    let failures: Vec<_> = results.iter().flat_map(|samples| samples.failures.clone()).collect();
    for failure in &failures {
        eprintln!("{failure}");
    }
    if options.writes_chart {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/benchmarks.svg");
        fs::write(path, chart::render(&results)?)?;
    }
    if failures.is_empty() { Ok(()) } else { Err("some comparisons failed".into()) }
}
