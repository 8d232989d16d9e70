//! The command line.

use std::process::Command;
use std::time::Duration;

use crate::engine::Engine;
use crate::group::Group;
use crate::trial::Trial;
use crate::{Result, cases};

pub(crate) const USAGE: &str = "\
usage: cargo bench -p bench -- [DATABASE]... [GROUP]... [OPTION]...
       cargo bench -p bench -- [DATABASE]... instructions [--no-baseline]
       cargo bench -p bench -- [DATABASE]... CLAIMS

DATABASE       postgres, mariadb or sqlite
GROUP          options, latency, duplicates, batch, joins, constraints, failing, transfers, slow, sorted, bulk,
               redis, previous-key or previous-batch; and only if they are named, durare, previous-options or
               previous-functions
               (redis needs redis-server, and unless it is named, is left out without it)
instructions   count the client's instructions for one delivery (needs valgrind)
CLAIMS         fill a table with this many claims, then measure its size and a purge

--list         print the selected rows with their names, and measure nothing
--build        build the programs that the selected rows need, and measure nothing
--rows=A,B     keep only the rows with these names
--workers=N    keep only the cells with N workers, 1 or 8
--seconds=N    give each comparison N seconds instead of its group's time; it runs at least three rounds
--rounds=N     run N rounds instead of as many as fit in that time
--turn=N       make each turn last N seconds, at most 20
--no-baseline  do not compare with the previous release, which is built from git history
--chart        write docs/benchmarks.svg (needs the group batch with 8 workers)";

#[derive(Clone, Copy)]
pub(crate) enum Task {
    Ratios,
    List,
    Build,
    Instructions,
    Capacity { claims: usize },
}

pub(crate) struct Options {
    pub(crate) task: Task,
    pub(crate) engines: Vec<Engine>,
    pub(crate) groups: Vec<Group>,
    pub(crate) workers: Option<u16>,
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
            workers: None,
            rounds: None,
            with_baseline: true,
            writes_chart: false,
        };
        let mut groups = Vec::new();
        let mut rows = Vec::new();
        for argument in arguments {
            if let Some(engine) = Engine::parse(argument) {
                options.engines.push(engine);
            } else if options.groups.iter().any(|group| group.name == argument) {
                groups.push(argument.as_str());
            } else if let Some(names) = argument.strip_prefix("--rows=") {
                rows.extend(names.split(','));
            } else if let Some(Ok(workers @ (1 | 8))) = argument.strip_prefix("--workers=").map(str::parse::<u16>) {
                options.workers = Some(workers);
            } else if let Some(Ok(rounds @ 1..)) = argument.strip_prefix("--rounds=").map(str::parse::<u32>) {
                options.rounds = Some(rounds);
            } else if let Some(Ok(seconds @ 1..)) = argument.strip_prefix("--seconds=").map(str::parse::<u64>) {
                for group in &mut options.groups {
                    group.timing.budget = Duration::from_secs(seconds);
                }
            } else if let Some(Ok(seconds @ 1..=20)) = argument.strip_prefix("--turn=").map(str::parse::<u64>) {
                for group in &mut options.groups {
                    group.timing.turn = Duration::from_secs(seconds);
                }
            } else if let Ok(claims @ 1..) = argument.parse::<usize>() {
                options.task = Task::Capacity { claims };
            } else {
                match argument.as_str() {
                    "instructions" => options.task = Task::Instructions,
                    "--list" => options.task = Task::List,
                    "--build" => options.task = Task::Build,
                    "--no-baseline" => options.with_baseline = false,
                    "--chart" => options.writes_chart = true,
                    _ => return Err(format!("invalid argument `{argument}`\n\n{USAGE}").into()),
                }
            }
        }
        if options.engines.is_empty() {
            options.engines.extend(Engine::ALL);
        }
        if matches!(options.task, Task::Ratios | Task::List | Task::Build) {
            options.select_groups(&groups);
            options.select_rows(&rows)?;
        } else if let Some(name) = groups.first().or(rows.first()) {
            return Err(format!("unexpected group or row `{name}`\n\n{USAGE}").into());
        }
        Ok(options)
    }

    /// Returns the selected trials that at least one of the selected databases can run.
    pub(crate) fn trials(&self) -> Vec<Trial> {
        let trials = self.groups.iter().flat_map(Group::comparisons).flatten();
        trials.filter(|trial| self.engines.iter().any(|&engine| trial.runs_on(engine))).collect()
    }

    fn select_groups(&mut self, names: &[&str]) {
        if !names.is_empty() {
            self.groups.retain(|group| names.contains(&group.name));
            return;
        }
        self.groups.retain(|group| group.is_default);
        if Command::new("redis-server").arg("--version").output().is_err() {
            eprintln!("Leaving out the group `redis`, because redis-server is not installed.");
            self.groups.retain(|group| group.name != "redis");
        }
    }

    fn select_rows(&mut self, names: &[&str]) -> Result<()> {
        let exists = |name: &str| self.groups.iter().flat_map(|group| &group.cases).any(|case| case.name == name);
        if let Some(name) = names.iter().find(|name| !exists(name)) {
            return Err(format!("the selected groups have no row named `{name}`: --list prints the names").into());
        }
        for group in &mut self.groups {
            for case in &mut group.cases {
                case.ratios.retain(|ratio| self.workers.is_none_or(|workers| workers == ratio.pair.subject.workers()));
                case.ratios.retain(|ratio| self.with_baseline || !ratio.pair.reference.is_baseline());
            }
            group.cases.retain(|case| !case.ratios.is_empty() && (names.is_empty() || names.contains(&case.name)));
        }
        self.groups.retain(|group| !group.cases.is_empty());
        if self.trials().is_empty() {
            return Err("no row fits the selected databases, groups and workers".into());
        }
        Ok(())
    }
}
