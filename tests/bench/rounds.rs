//! Runs trials in interleaved rounds.
//!
//! Each trial gets a new process. That treats the previous release, which is a separate executable, like every other
//! method, and makes peak memory measurable.

use std::env;
use std::num::ParseFloatError;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use servers::Server;

use crate::backend::{self, Backend};
use crate::cases::{self, Case};
use crate::engine::{Engine, Instance};
use crate::report::Samples;
use crate::trial::{Method, Sample, Setup, Trial};
use crate::{Result, baseline, bulk, latency, throughput};

/// No round starts that is expected to end later than this, which keeps a full run under six minutes.
const TIME_PER_ENGINE: Duration = Duration::from_secs(110);
const MAX_ROUNDS: usize = 15;

/// Runs the given number of rounds, or as many as fit in [`TIME_PER_ENGINE`].
pub(crate) async fn measure(engine: Engine, cases: &[Case], rounds: Option<usize>) -> Result<Samples> {
    let mut trials = cases::trials(cases);
    trials.retain(|trial| match trial.setup() {
        Setup::Local => true,
        Setup::Remote => engine != Engine::Sqlite,
        Setup::BinaryLog => engine == Engine::MariaDb,
    });
    let needs = |method| trials.iter().any(|trial| trial.uses(method));
    let previous_release = needs(Method::PreviousRelease).then(baseline::build).transpose()?;
    let redis = if needs(Method::Redis) { Some(Server::redis().await) } else { None };
    let local = Instance::start(engine).await;
    let remote = (engine != Engine::Sqlite).then(|| latency::start_proxy(local.url())).transpose()?;
    let needs_binary_log = trials.iter().any(|trial| trial.setup() == Setup::BinaryLog);
    let binary_log = if needs_binary_log { Some(Instance::mariadb_with_binary_log().await) } else { None };

    let mut samples = Samples::new(engine);
    let start = Instant::now();
    for round in 1..=rounds.unwrap_or(MAX_ROUNDS) {
        let round_start = Instant::now();
        for &trial in &trials {
            let mut command = match &previous_release {
                Some(program) if trial.uses(Method::PreviousRelease) => Command::new(program),
                _ => Command::new(env::current_exe()?),
            };
            if let Some(redis) = &redis {
                command.env(throughput::REDIS_URL, redis.url());
            }
            let url = match trial.setup() {
                Setup::Local => local.url(),
                Setup::Remote => remote.as_deref().expect("started above"),
                Setup::BinaryLog => binary_log.as_ref().expect("started above").url(),
            };
            samples.push(trial, spawn_child(command, trial, url)?);
        }
        eprintln!("{}: round {round} took {:.1?}", engine.name(), round_start.elapsed());
        if rounds.is_none() && start.elapsed() + round_start.elapsed() > TIME_PER_ENGINE {
            break;
        }
        // Alternate the order, so that neither side of a ratio always runs first.
        trials.reverse();
    }
    Ok(samples)
}

fn spawn_child(mut command: Command, trial: Trial, url: &str) -> Result<Sample> {
    let index = cases::trials(&cases::all()).iter().position(|other| *other == trial).ok_or("unknown trial")?;
    let output = command.args(["--trial", &index.to_string(), url]).stderr(Stdio::inherit()).output()?;
    let numbers: std::result::Result<Vec<f64>, ParseFloatError> =
        String::from_utf8(output.stdout)?.split_whitespace().map(str::parse).collect();
    match numbers?[..] {
        [messages, seconds, kibibytes] if output.status.success() => Ok(Sample { messages, seconds, kibibytes }),
        _ => Err(format!("{trial:?} failed: {}", output.status).into()),
    }
}

/// Runs one trial in this process and prints its sample for the parent.
pub(crate) async fn run_child(index: &str, url: &str) -> Result<()> {
    let trial = *cases::trials(&cases::all()).get(index.parse::<usize>()?).ok_or("unknown trial")?;
    let sample = match url.split(':').next() {
        Some("postgres") => Box::pin(run_trial::<sqlx::Postgres>(trial, url)).await?,
        Some("mysql") => Box::pin(run_trial::<sqlx::MySql>(trial, url)).await?,
        _ => Box::pin(run_trial::<sqlx::Sqlite>(trial, url)).await?,
    };
    println!("{} {} {}", sample.messages, sample.seconds, sample.kibibytes);
    Ok(())
}

async fn run_trial<DB: Backend>(trial: Trial, url: &str) -> Result<Sample> {
    // Every method uses sqlx's default pool settings.
    let pool = sqlx::Pool::<DB>::connect(url).await?;
    backend::reset_tables(&pool).await?;
    match trial {
        Trial::Throughput(load) => throughput::run(&pool, load).await,
        Trial::Bulk(kind, messages) => bulk::run(&pool, kind, messages).await,
    }
}
