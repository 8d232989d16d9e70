//! Counts the client's instructions for one delivery with callgrind. Other load changes them less than it does time.

use std::fs;
use std::path::Path;

use sqlx::Pool;
use tokio::process::Command;

use crate::backend::{self, ACCOUNTS, Backend};
use crate::engine::{Engine, Instance};
use crate::trial::{Load, Method, Setup, Trial, Variant, Workload};
use crate::{Result, child, programs};

/// The difference between a short and a long run leaves out startup and the first deliveries.
const SHORT_RUN: u32 = 50;
const LONG_RUN: u32 = 550;

pub(crate) async fn run(engines: &[Engine], with_baseline: bool) -> Result<()> {
    let mut methods =
        vec![("hand-written", Method::HandWritten(Variant::Key)), ("`#[idempotent]`", Method::Single(Variant::Key))];
    if with_baseline {
        programs::build_baseline()?;
        methods.push(("previous release", Method::BaselineSingle(Variant::Key)));
    }
    let profiles = programs::target_directory()?.join("callgrind");
    fs::create_dir_all(&profiles)?;
    eprintln!("Profiles of {LONG_RUN} deliveries, for callgrind_annotate, go to {}", profiles.display());

    let labels: Vec<_> = methods.iter().map(|(label, _)| *label).collect();
    println!("| thousand instructions | {} |\n|---|{}", labels.join(" | "), "---|".repeat(labels.len()));
    for &engine in engines {
        let instance = Instance::start(engine).await;
        let mut cells = Vec::new();
        for &(_, method) in &methods {
            let profile = profiles.join(format!("{}-{method:?}", engine.name()).replace("(Key)", ""));
            let instructions = match engine {
                Engine::Postgres => per_delivery::<sqlx::Postgres>(method, instance.url(), &profile).await?,
                Engine::MariaDb => per_delivery::<sqlx::MySql>(method, instance.url(), &profile).await?,
                Engine::Sqlite => per_delivery::<sqlx::Sqlite>(method, instance.url(), &profile).await?,
            };
            cells.push(format!("{:.0}", instructions / 1000.0));
        }
        println!("| {} | {} |", engine.name(), cells.join(" | "));
    }
    Ok(())
}

async fn per_delivery<DB: Backend>(method: Method, url: &str, profile: &Path) -> Result<f64> {
    let pool = Pool::<DB>::connect(url).await?;
    Box::pin(backend::reset_tables(&pool, ACCOUNTS)).await?;
    let trial = Trial::Throughput(method, Load { workload: Workload::New, setup: Setup::Local, workers: 1 });
    let short = count(trial, url, SHORT_RUN, profile).await?;
    let long = count(trial, url, LONG_RUN, profile).await?;
    assert_eq!(DB::fetch_number(&pool, DB::EFFECTS).await?, i64::from(SHORT_RUN + LONG_RUN));
    Ok((long - short) / f64::from(LONG_RUN - SHORT_RUN))
}

async fn count(trial: Trial, url: &str, deliveries: u32, profile: &Path) -> Result<f64> {
    let mut command = Command::new("valgrind");
    command.args(["--quiet", "--tool=callgrind", &format!("--callgrind-out-file={}", profile.display())]);
    command.arg(child::executable(trial)?);
    command.args(["--trial", &child::trial_argument(trial)?, url, &deliveries.to_string()]);
    let status = command.status().await.map_err(|error| format!("cannot run valgrind: {error}"))?;
    if !status.success() {
        return Err(format!("{trial:?} failed under valgrind: {status}").into());
    }
    let profile = fs::read_to_string(profile)?;
    Ok(profile.lines().find_map(|line| line.strip_prefix("totals: ")).ok_or("the profile has no total")?.parse()?)
}
