//! Runs a trial in a process of its own.
//!
//! That treats the previous release and `durare`, which are separate executables, like every other method, and makes
//! peak memory measurable. The child answers with lines of numbers.

use std::env;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

use crate::backend::Backend;
use crate::trial::{Method, Trial};
use crate::turns::{Deliver as _, REDELIVER};
use crate::{Result, bulk, cases, programs, worker};

/// Ends a trial that has stalled, for example in deadlocks. One reply can cover a batch of 100,000 messages.
const REPLY_TIMEOUT: Duration = Duration::from_mins(2);

/// The parent's handle. Dropping it kills the process.
pub(crate) struct Child {
    trial: Trial,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    _process: tokio::process::Child,
}

/// The servers that a trial uses.
#[derive(Clone, Copy)]
pub(crate) struct Urls<'a> {
    pub(crate) database: &'a str,
    pub(crate) redis: Option<&'a str>,
}

impl Child {
    pub(crate) fn spawn(trial: Trial, urls: Urls<'_>) -> Result<Self> {
        let mut command = Command::new(executable(trial)?);
        if trial.uses(Method::Durare) {
            command.args([urls.database, &trial.workers().to_string()]);
        } else {
            command.args(["--trial", &trial_argument(trial)?, urls.database]);
        }
        command.envs(urls.redis.map(|url| (worker::REDIS_URL, url)));
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let input = process.stdin.take().expect("piped above");
        let output = BufReader::new(process.stdout.take().expect("piped above")).lines();
        Ok(Self { trial, input, output, _process: process })
    }

    pub(crate) async fn start_turn(&mut self, duration: Duration) -> Result<()> {
        Ok(self.input.write_all(format!("{}\n", duration.as_millis()).as_bytes()).await?)
    }

    pub(crate) async fn redeliver(&mut self) -> Result<()> {
        self.input.write_all(format!("{REDELIVER}\n").as_bytes()).await?;
        self.read().await.map(|[]| ())
    }

    pub(crate) async fn read<const N: usize>(&mut self) -> Result<[f64; N]> {
        let trial = self.trial;
        let line = timeout(REPLY_TIMEOUT, self.output.next_line()).await.map_err(|_| format!("{trial:?} stalled"))?;
        let line = line?.ok_or_else(|| format!("{trial:?} failed"))?;
        let numbers = line.split_whitespace().map(|number| Ok(number.parse()?)).collect::<Result<Vec<f64>>>()?;
        Ok(numbers[..].try_into()?)
    }
}

pub(crate) fn executable(trial: Trial) -> Result<PathBuf> {
    if trial.is_baseline() {
        programs::baseline()
    } else if trial.uses(Method::Durare) {
        programs::durare()
    } else {
        Ok(env::current_exe()?)
    }
}

pub(crate) fn trial_argument(trial: Trial) -> Result<String> {
    Ok(cases::all_trials().iter().position(|other| *other == trial).ok_or("unknown trial")?.to_string())
}

/// The child's side. With `deliveries`, it makes that many and times nothing.
pub(crate) async fn run(trial: &str, url: &str, deliveries: Option<u32>) -> Result<()> {
    let trial = *cases::all_trials().get(trial.parse::<usize>()?).ok_or("unknown trial")?;
    match url.split(':').next() {
        Some("postgres") => Box::pin(run_on::<sqlx::Postgres>(trial, url, deliveries)).await,
        Some("mysql") => Box::pin(run_on::<sqlx::MySql>(trial, url, deliveries)).await,
        _ => Box::pin(run_on::<sqlx::Sqlite>(trial, url, deliveries)).await,
    }
}

async fn run_on<DB: Backend>(trial: Trial, url: &str, deliveries: Option<u32>) -> Result<()> {
    // Every method uses sqlx's default pool settings.
    let pool = sqlx::Pool::<DB>::connect(url).await?;
    match (trial, deliveries) {
        (Trial::Throughput(method, load), None) => worker::serve(&pool, method, load).await,
        (Trial::Throughput(method, load), Some(deliveries)) => {
            let mut workers = worker::create(&pool, method, load).await?;
            for _ in 0..deliveries {
                workers[0].deliver_next().await?;
            }
            Ok(())
        }
        (Trial::Bulk(kind, messages), _) => bulk::serve(&pool, kind, messages).await,
    }
}
