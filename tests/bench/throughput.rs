//! Measures messages per second. The methods take short turns, so that they meet the same background load.
//!
//! A turn lasts 20 ms in `options` and `durare`, and 50 ms in `latency`. There, a method's rate is the mean of its turns'
//! rates, so that a pause of the machine spoils only one turn. Other turns last 100 ms, or 1 s in `transfers` and `slow`, and
//! the rate is all messages divided by all the time. In those two, longer turns, as with `--turn=11`, include the library's
//! later attempts to run batches concurrently again. Eight workers on SQLite take one longer turn.
//!
//! Workers finish their last call after a turn ends, and [`best_rate`] decides when the clock stops. Where they deliver new
//! messages to their own accounts without failures, each method finally delivers its last message again.

use std::time::Duration;

use sqlx::Pool;

use crate::Result;
use crate::backend::{self, Backend};
use crate::child::{Child, Urls};
use crate::group::{Average, Timing};
use crate::trial::{Load, Sample, Setup, Trial, Workload};
use crate::turns::Progress;

/// The processes of one trial.
struct Contestant {
    trial: Trial,
    children: Vec<Child>,
    turns: Vec<Sample>,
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
    let mut contestants = start::<DB>(trials, urls, load).await?;

    let mut expected = DB::fetch_number(pool, DB::EFFECTS).await? as f64;
    for _ in 0..timing.turns {
        for contestant in &mut contestants {
            let workers = take_turn(&mut contestant.children, load, timing.turn).await?;
            expected += workers.iter().map(|worker| worker.effects).sum::<f64>();
            contestant.turns.push(best_rate(workers));
        }
        contestants.reverse();
    }
    for contestant in &mut contestants {
        // A method that did not recognize a duplicate would now leave an extra effect.
        if matches!(contestant.trial, Trial::Throughput(_, Load { workload: Workload::New, .. })) {
            contestant.children[0].redeliver().await?;
        }
    }
    let effects = DB::fetch_number(pool, DB::EFFECTS).await? as f64;
    if effects.total_cmp(&expected).is_ne() {
        return Err(format!("{trials:?} left {effects} effects instead of {expected}").into());
    }
    Ok(contestants.iter().map(|contestant| (contestant.trial, combine(&contestant.turns, timing.average))).collect())
}

/// Starts the processes of each trial, and waits until they have warmed up.
async fn start<DB: Backend>(trials: &[Trial], urls: Urls<'_>, load: Load) -> Result<Vec<Contestant>> {
    // Processes warm up one after the other, because batches that met would learn to avoid each other. The trials with
    // latency have no batches, and mostly wait for the network.
    let is_concurrent = load.setup == Setup::Remote;
    let mut contestants = Vec::new();
    for &trial in trials {
        let mut children = Vec::new();
        for _ in 0..load.processes() {
            let mut child = Child::spawn(trial, urls)?;
            if !is_concurrent {
                let [] = child.read().await?;
            }
            children.push(child);
        }
        if load.processes() > 1 && DB::NAME != "SQLite" {
            // The processes warmed up alone, so each worker makes one call that competes for rows.
            take_turn(&mut children, load, Duration::from_millis(1)).await?;
        }
        contestants.push(Contestant { trial, children, turns: Vec::new() });
    }
    if is_concurrent {
        for child in contestants.iter_mut().flat_map(|contestant| &mut contestant.children) {
            let [] = child.read().await?;
        }
    }
    Ok(contestants)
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

fn combine(turns: &[Sample], average: Average) -> Sample {
    let seconds = turns.iter().map(|turn| turn.seconds).sum();
    let messages = match average {
        Average::OverTime => turns.iter().map(|turn| turn.messages).sum(),
        Average::OverTurns => {
            let rate = turns.iter().map(|turn| turn.messages / turn.seconds).sum::<f64>() / turns.len() as f64;
            rate * seconds
        }
    };
    Sample { messages, seconds, kibibytes: 0.0 }
}
