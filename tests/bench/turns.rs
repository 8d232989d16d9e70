//! The child's side of a throughput trial. The program in `durare/` includes this file too, so it uses only tokio.
//!
//! The child prints an empty line when it is ready. For a line with a number, its workers deliver messages for that many
//! milliseconds, and it prints each worker's [`Progress`]. For [`REDELIVER`], it repeats a delivery and prints an empty
//! line.

use std::io;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::Result;

pub(crate) const REDELIVER: &str = "redeliver";

const WARM_UP: Duration = Duration::from_millis(40);
/// A connection prepares each statement once, and PostgreSQL then plans it five times before it keeps a plan.
const WARM_UP_MESSAGES_PER_CONNECTION: u32 = 12;

/// Generates messages and delivers them, one call at a time.
pub(crate) trait Deliver: Send + 'static {
    fn deliver_next(&mut self) -> impl Future<Output = Result<Delivered>> + Send;

    /// Delivers the messages of the last call again.
    fn redeliver(&self) -> impl Future<Output = Result<()>> + Send;
}

pub(crate) struct Delivered {
    pub(crate) messages: usize,
    pub(crate) effects: usize,
}

/// What one worker did in a turn.
#[derive(Default)]
pub(crate) struct Progress {
    /// The messages that it finished before the deadline.
    pub(crate) early: f64,
    /// The messages of its last call, which ended after the deadline.
    pub(crate) late: f64,
    /// When that call ended.
    pub(crate) seconds: f64,
    /// The messages that should have had an effect.
    pub(crate) effects: f64,
}

/// Delivers messages for at least one short turn, and until this many connections are warm.
pub(crate) async fn warm_up(workers: &mut Vec<impl Deliver>, connections: u32) -> Result<()> {
    let mut messages = 0.0;
    loop {
        messages += take_turn(workers, WARM_UP).await?.iter().map(|worker| worker.early + worker.late).sum::<f64>();
        if messages >= f64::from(connections * WARM_UP_MESSAGES_PER_CONNECTION) {
            return Ok(());
        }
    }
}

/// Answers the parent until it closes the input.
pub(crate) async fn serve(mut workers: Vec<impl Deliver>) -> Result<()> {
    println!();
    // This blocks only the main thread, which runs no tasks.
    for line in io::stdin().lines() {
        let line = line?;
        if line == REDELIVER {
            workers[0].redeliver().await?;
            println!();
            continue;
        }
        let duration = Duration::from_millis(line.parse()?);
        for Progress { early, late, seconds, effects } in take_turn(&mut workers, duration).await? {
            println!("{early} {late} {seconds} {effects}");
        }
    }
    Ok(())
}

async fn take_turn(workers: &mut Vec<impl Deliver>, duration: Duration) -> Result<Vec<Progress>> {
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for mut worker in workers.drain(..) {
        tasks.spawn(async move {
            let mut progress = Progress::default();
            while progress.seconds < duration.as_secs_f64() {
                let delivered = worker.deliver_next().await?;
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
