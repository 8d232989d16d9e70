//! Starts the servers, and repeats each comparison in rounds.
//!
//! Every round has new processes, empty tables and a random order, so that rounds are independent samples.

use std::time::Instant;

use servers::Server;
use sqlx::Pool;

use crate::backend::Backend;
use crate::child::Urls;
use crate::engine::Engine;
use crate::group::{Group, Timing};
use crate::report::Samples;
use crate::setups::Setups;
use crate::trial::{Method, Sample, Trial};
use crate::{Result, bulk, throughput};

const MIN_ROUNDS: u32 = 3;

/// Runs the given number of rounds of each comparison, or as many as fit in its budget.
pub(crate) async fn measure(engine: Engine, groups: &[Group], rounds: Option<u32>) -> Result<Samples> {
    let comparisons = |group: &Group| {
        let mut comparisons = group.comparisons();
        comparisons.retain(|trials| trials.iter().all(|trial| trial.runs_on(engine)));
        comparisons
    };
    let needs_redis = groups.iter().flat_map(comparisons).flatten().any(|trial| trial.uses(Method::Redis));
    let redis = if needs_redis { Some(Server::redis().await) } else { None };
    let mut setups = Setups::start(engine).await;

    let mut samples = Samples::new(engine);
    for group in groups.iter().filter(|group| !comparisons(group).is_empty()) {
        let start = Instant::now();
        for trials in comparisons(group) {
            let database = setups.url(trials[0].setup()).await?;
            let urls = Urls { database: &database, redis: redis.as_ref().map(Server::url) };
            let result = match engine {
                Engine::Postgres => repeat::<sqlx::Postgres>(trials, urls, group.timing, rounds).await,
                Engine::MariaDb => repeat::<sqlx::MySql>(trials, urls, group.timing, rounds).await,
                Engine::Sqlite => repeat::<sqlx::Sqlite>(trials, urls, group.timing, rounds).await,
            };
            samples.record(group, result);
        }
        eprintln!("{}, {} ({:.0?})", engine.name(), group.name, start.elapsed());
        samples.print_details(group);
    }
    Ok(samples)
}

async fn repeat<DB: Backend>(
    mut trials: Vec<Trial>,
    urls: Urls<'_>,
    timing: Timing,
    rounds: Option<u32>,
) -> Result<Vec<(Trial, Sample)>> {
    let pool = Pool::<DB>::connect(urls.database).await?;
    let mut samples = Vec::new();
    let start = Instant::now();
    for round in 1..=rounds.unwrap_or(u32::MAX) {
        fastrand::shuffle(&mut trials);
        samples.extend(match trials[0] {
            Trial::Throughput(_, load) => Box::pin(throughput::round(&pool, &trials, urls, load, timing)).await?,
            Trial::Bulk(..) => Box::pin(bulk::round(&pool, &trials, urls)).await?,
        });
        let end_of_next_round = start.elapsed() / round * (round + 1);
        if rounds.is_none() && round >= MIN_ROUNDS && end_of_next_round > timing.budget {
            break;
        }
    }
    Ok(samples)
}
