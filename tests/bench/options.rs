//! The command line.

use std::time::Duration;

use crate::Result;
use crate::cases::{self, Group};
use crate::engine::Engine;

pub(crate) const USAGE: &str = "\
usage: cargo bench -p bench -- [DATABASE]... [GROUP]... [--rounds=N] [--turn=N] [--no-baseline] [--chart]
       cargo bench -p bench -- [DATABASE]... instructions [--no-baseline]
       cargo bench -p bench -- [DATABASE]... CLAIMS

DATABASE       postgres, mariadb or sqlite
GROUP          single, latency, redis, duplicates, batch, failing, transfers, slow, sorted or bulk
               (redis needs redis-server, and unless it is named, is left out without it)
instructions   count the client's instructions for one delivery (needs valgrind)
CLAIMS         fill a table with this many claims, then measure its size and a purge
--rounds=N     run N rounds instead of as many as fit in the group's time
--turn=N       make each turn last N seconds, at most 20
--no-baseline  do not compare with the previous release, which is built from git history
--chart        write docs/benchmarks.svg (needs the groups single and batch)";

#[derive(Clone, Copy)]
pub(crate) enum Task {
    Ratios,
    Instructions,
    Capacity { claims: usize },
}

pub(crate) struct Options {
    pub(crate) task: Task,
    pub(crate) engines: Vec<Engine>,
    pub(crate) groups: Vec<Group>,
    pub(crate) rounds: Option<u32>,
    pub(crate) with_baseline: bool,
    pub(crate) writes_chart: bool,
}

impl Options {
    pub(crate) fn parse(arguments: &[String]) -> Result<Self> {
        let mut options = Self {
            task: Task::Ratios,
            engines: Vec::new(),
            groups: cases::all(),
            rounds: None,
            with_baseline: true,
            writes_chart: false,
        };
        let mut names = Vec::new();
        for argument in arguments {
            if let Some(engine) = Engine::parse(argument) {
                options.engines.push(engine);
            } else if options.groups.iter().any(|group| group.name == argument) {
                names.push(argument.as_str());
            } else if let Some(Ok(rounds @ 1..)) = argument.strip_prefix("--rounds=").map(str::parse::<u32>) {
                options.rounds = Some(rounds);
            } else if let Some(Ok(seconds @ 1..=20)) = argument.strip_prefix("--turn=").map(str::parse::<u64>) {
                for group in &mut options.groups {
                    group.timing.turn = Duration::from_secs(seconds);
                }
            } else if let Ok(claims @ 1..) = argument.parse::<usize>() {
                options.task = Task::Capacity { claims };
            } else {
                match argument.as_str() {
                    "instructions" => options.task = Task::Instructions,
                    "--no-baseline" => options.with_baseline = false,
                    "--chart" => options.writes_chart = true,
                    _ => return Err(format!("invalid argument `{argument}`\n\n{USAGE}").into()),
                }
            }
        }
        if options.engines.is_empty() {
            options.engines.extend(Engine::ALL);
        }
        match options.task {
            Task::Ratios => options.select_cases(&names),
            _ if !names.is_empty() => return Err(format!("unexpected group `{}`\n\n{USAGE}", names[0]).into()),
            Task::Capacity { .. } => options.with_baseline = false,
            Task::Instructions => {}
        }
        Ok(options)
    }

    fn select_cases(&mut self, names: &[&str]) {
        if !names.is_empty() {
            self.groups.retain(|group| names.contains(&group.name));
        } else if std::process::Command::new("redis-server").arg("--version").output().is_err() {
            eprintln!("Leaving out the group `redis`, because redis-server is not installed.");
            self.groups.retain(|group| group.name != "redis");
        }
        for group in &mut self.groups {
            group.cases.retain(|case| self.with_baseline || !case.needs_baseline());
        }
        self.with_baseline = self.groups.iter().flat_map(|group| &group.cases).any(cases::Case::needs_baseline);
    }
}
