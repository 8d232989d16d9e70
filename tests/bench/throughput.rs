//! Measures messages per second. The methods take short turns, so that they meet the same background load.

use std::io;
use std::time::{Duration, Instant};

use sqlx::Pool;
use tokio::task::JoinSet;

use crate::Result;
use crate::backend::{self, Backend};
use crate::cases::Timing;
use crate::child::{Child, Urls};
use crate::trial::{Load, Method, Sample, Trial, Workload};
use crate::worker::{self, Worker};

const WARM_UP: Duration = Duration::from_millis(40);

/// What one worker did in a turn.
#[derive(Default)]
struct Progress {
    /// The messages that it finished before the deadline.
    early: f64,
    /// The messages of its last call, which ended after the deadline.
    late: f64,
    /// When that call ended.
    seconds: f64,
    /// The messages that should have had an effect.
    effects: f64,
}

/// The processes of one trial.
struct Contestant {
    trial: Trial,
    children: Vec<Child>,
    sample: Sample,
}

/// Runs one round, and checks its number of effects.
pub(crate) async fn round<DB: Backend>(
    pool: &Pool<DB>,
    trials: &[Trial],
    urls: Urls<'_>,
    load: Load,
    mut timing: Timing,
) -> Result<Vec<(Trial, Sample)>> {
    if DB::NAME == "SQLite" && load.workers > 1 {
        // Waiting writers sleep for up to 100 ms, so short turns would mostly measure starting and stopping.
        timing = Timing { turns: 1, turn: timing.turn * timing.turns, ..timing };
    }
    backend::reset_tables(pool, load.accounts()).await?;
    let mut contestants = Vec::new();
    for &trial in trials {
        let mut children = Vec::new();
        for _ in 0..load.processes() {
            let mut child = Child::spawn(trial, urls)?;
            let [] = child.read().await?;
            children.push(child);
        }
        if load.processes() > 1 && DB::NAME != "SQLite" {
            // The processes warmed up alone, so each worker makes one call that competes for rows.
            take_turn(&mut children, load, Duration::from_millis(1)).await?;
        }
        contestants.push(Contestant { trial, children, sample: Sample::default() });
    }

    let mut expected = DB::fetch_number(pool, DB::EFFECTS).await? as f64;
    for _ in 0..timing.turns {
        for contestant in &mut contestants {
            let workers = take_turn(&mut contestant.children, load, timing.turn).await?;
            expected += workers.iter().map(|worker| worker.effects).sum::<f64>();
            contestant.sample += best_rate(workers);
        }
        contestants.reverse();
    }
    let effects = DB::fetch_number(pool, DB::EFFECTS).await? as f64;
    if effects.total_cmp(&expected).is_ne() {
        return Err(format!("{trials:?} left {effects} effects instead of {expected}").into());
    }
    Ok(contestants.into_iter().map(|contestant| (contestant.trial, contestant.sample)).collect())
}

async fn take_turn(children: &mut [Child], load: Load, duration: Duration) -> Result<Vec<Progress>> {
    for child in &mut *children {
        child.start_turn(duration).await?;
    }
    let mut workers = Vec::new();
    for child in children {
        for _ in 0..load.workers / load.processes() {
            let [early, late, seconds, effects] = child.read().await?;
            workers.push(Progress { early, late, seconds, effects });
        }
    }
    Ok(workers)
}

/// Stops the clock at whichever worker's end gives the highest rate of finished messages.
///
/// Stopping at the first would ignore batches that are nearly done. Stopping at the last would count the time that
/// SQLite's remaining writers sleep while the database is idle.
fn best_rate(mut workers: Vec<Progress>) -> Sample {
    workers.sort_by(|a, b| a.seconds.total_cmp(&b.seconds));
    let mut messages: f64 = workers.iter().map(|worker| worker.early).sum();
    let candidates = workers.iter().map(|worker| {
        messages += worker.late;
        Sample { messages, seconds: worker.seconds, kibibytes: 0.0 }
    });
    candidates.max_by(|a, b| (a.messages / a.seconds).total_cmp(&(b.messages / b.seconds))).expect("no workers")
}

/// The child's side: prints an empty line when it is ready, then takes a turn for each line of input.
pub(crate) async fn serve<DB: Backend>(pool: &Pool<DB>, method: Method, load: Load) -> Result<()> {
    let mut workers = worker::create(pool, method, load).await?;
    // Prepares statements, and stores the claims that `Workload::Duplicates` repeats.
    run_workers(&mut workers, Workload::New, WARM_UP).await?;
    if load.workload == Workload::Duplicates {
        // On MariaDB, a connection's first duplicate also inspects the server's configuration.
        run_workers(&mut workers, Workload::Duplicates, 2 * WARM_UP).await?;
    }
    println!();

    // This blocks only the main thread, which runs no tasks.
    for milliseconds in io::stdin().lines() {
        let duration = Duration::from_millis(milliseconds?.parse()?);
        for Progress { early, late, seconds, effects } in run_workers(&mut workers, load.workload, duration).await? {
            println!("{early} {late} {seconds} {effects}");
        }
    }
    Ok(())
}

async fn run_workers<DB: Backend>(
    workers: &mut Vec<Worker<DB>>,
    workload: Workload,
    duration: Duration,
) -> Result<Vec<Progress>> {
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for mut worker in workers.drain(..) {
        tasks.spawn(async move {
            let mut progress = Progress::default();
            while progress.seconds < duration.as_secs_f64() {
                let delivered = worker.deliver_next(workload).await?;
                progress.early += progress.late;
                progress.late = delivered.messages as f64;
                progress.effects += delivered.effects as f64;
                progress.seconds = start.elapsed().as_secs_f64();
            }
            Result::Ok((worker, progress))
        });
    }
    let mut all = Vec::new();
    for result in tasks.join_all().await {
        let (worker, progress) = result?;
        workers.push(worker);
        all.push(progress);
    }
    Ok(all)
}
