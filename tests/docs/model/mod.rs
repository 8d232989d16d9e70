//! A seeded model of the two general procedures, "Stop and convert" and "Repair messages".
//!
//! Each seed picks a scenario, and lets a service with those options process a history with faults. An operator then
//! follows the pages, the sender goes on, and the oracle judges the effects.
//!
//! | Files | Job |
//! |---|---|
//! | `message`, `program`, `scenario` | What a seed picks |
//! | `service`, `world` | The handlers on the real library, and the queue |
//! | `console`, `command` | The operator's connection, and a repair's transaction |
//! | `records`, `convert`, `repair`, `step` | What the operator sees and does |
//! | `oracle` | What must hold in the end. It knows nothing of the steps or the library's tables. |
//!
//! For a longer run, set `MODEL_ROUNDS` to the number of times that each database gets every scenario.

mod command;
mod console;
mod convert;
mod message;
mod oracle;
mod program;
mod records;
mod repair;
mod scenario;
mod service;
mod step;
mod world;

use std::collections::BTreeSet;
use std::env;

use fastrand::Rng;
use servers::{Database, Server};

use self::console::Console;
use self::scenario::{Change, SCENARIOS, Scenario};
use self::service::Service;
use self::step::{STEPS, Step};
use self::world::World;

/// One for each database, and one for PgBouncer.
const LANES: usize = 4;

/// How many histories of one scenario are tried for a step. Unless the model has changed, the first one needs it.
const SEARCH_LIMIT: usize = 200;

struct Report {
    scenario: Scenario,
    /// The oracle's findings, or the error at which the operator had to give up.
    faults: anyhow::Result<Vec<String>>,
    log: Vec<String>,
}

async fn run(service: &Service, console: &mut Console, seed: usize, omitted: Option<Step>) -> Report {
    let mut rng = Rng::with_seed(seed as u64);
    let scenario = Scenario::pick(SCENARIOS[seed % SCENARIOS.len()], &mut rng);
    let mut world = World::new(service, console, &scenario, rng, omitted).await;

    let faults = async {
        world.run_history().await?;
        match scenario.change {
            Change::Repair | Change::RepairWithSequence => repair::repair_damage(&mut world).await?,
            _ => convert::stop_and_convert(&mut world).await?,
        }
        world.carry_on().await?;
        oracle::judge(&mut world).await
    };
    let faults = Box::pin(faults).await;
    let log = world.log;
    Report { scenario, faults, log }
}

/// Runs the histories that need each step, and every scenario with the seeds of this database's own `lane`.
///
/// The service and its command connect to `url`.
async fn check(database: &Database, url: &str, lane: usize) {
    let (service, mut console) = (Service::start(url).await, Console::open(database).await);
    let rounds = env::var("MODEL_ROUNDS").map_or(1, |rounds| rounds.parse().unwrap());
    let mut seeds: BTreeSet<_> = STEPS.iter().map(|&(_, seed)| seed).collect();
    for round in 0..rounds {
        let first_seed = (LANES * round + lane) * SCENARIOS.len();
        seeds.extend(first_seed..first_seed + SCENARIOS.len());
    }
    for seed in seeds {
        let Report { scenario, faults, log } = run(&service, &mut console, seed, None).await;
        assert!(faults.as_ref().is_ok_and(Vec::is_empty), "seed {seed}: {faults:?}\n{scenario:?}\n{}", log.join("\n"));
    }
}

#[tokio::test]
async fn the_steps_leave_every_effect_once_and_in_order_on_sqlite() {
    let database = Database::sqlite().await;
    check(&database, database.url(), 0).await;
}

#[tokio::test]
async fn the_steps_leave_every_effect_once_and_in_order_on_postgres() {
    let database = Database::postgres().await;
    check(&database, database.url(), 1).await;
}

#[tokio::test]
async fn the_steps_leave_every_effect_once_and_in_order_on_mariadb() {
    let database = Database::mariadb().await;
    check(&database, database.url(), 2).await;
}

#[tokio::test]
async fn the_steps_leave_every_effect_once_and_in_order_behind_pgbouncer() {
    let database = Database::postgres().await;
    let bouncer = Server::pgbouncer(&database).await;
    check(&database, bouncer.url(), 3).await;
}

/// Only the oracle's findings count, and no error that would have warned the operator.
///
/// If a change to the model makes this slow, put the seeds that it prints into `step.rs`.
#[tokio::test]
async fn leaving_out_any_step_spoils_a_history() {
    let database = Database::sqlite().await;
    let (service, mut console) = (Service::start(database.url()).await, Console::open(&database).await);
    'steps: for &(step, first_seed) in STEPS {
        for seed in (first_seed..).step_by(SCENARIOS.len()).take(SEARCH_LIMIT) {
            if run(&service, &mut console, seed, Some(step)).await.faults.is_ok_and(|faults| !faults.is_empty()) {
                assert_eq!(run(&service, &mut console, seed, None).await.faults.unwrap(), [""; 0], "seed {seed}");
                println!("{step:?} from {seed},");
                continue 'steps;
            }
        }
        panic!("no history needs {step:?}");
    }
}
