//! The operator follows "Stop and convert".

use std::mem;

use anyhow::Result;

use super::message::{Arrival, Message};
use super::program::{Handler, Rule};
use super::records::{Records, find_damage};
use super::repair::{Way, repair};
use super::scenario::{Change, Conversion, Scenario};
use super::service::Body;
use super::step::Step;
use super::world::{Status, World};
use crate::harness::fixture::recipe;

pub(super) async fn stop_and_convert(world: &mut World<'_>) -> Result<()> {
    let scenario = world.scenario;

    // Step 1.
    let mut new = scenario.new.clone();
    if new.purpose.is_some() && world.takes(Step::ChangePurpose) {
        new.purpose = Some("charge-v2");
    }

    // Step 2.
    if needs_empty_queue(scenario) && world.takes(Step::FinishQueue) {
        for message in world.select(|status, message| status != Status::Acknowledged && message.arrival != Arrival::New)
        {
            world.send(message, Body::Works).await?;
        }
    }

    // Step 3.
    world.program = new;
    for handler in &scenario.new.handlers {
        convert(world, handler).await?;
    }

    // Step 4.
    let records = Records::read(world).await?;
    let callers = world.select(|status, message| {
        let has_failed = status != Status::Acknowledged && !records.has_run(message);
        has_failed && world.provider.callers.contains(&message.index)
    });
    if world.takes(Step::SettleCallers) {
        repair(world, &callers, Way::Settle).await?;
    }

    // Step 5.
    let damaged = find_damage(world).await?;
    if world.takes(Step::RepairAfterConversion) {
        let way = Way::pick(&mut world.rng);
        repair(world, &damaged, way).await?;
    }

    // Step 6.
    if !world.takes(Step::RetireOldVersion) {
        let new = mem::replace(&mut world.program, scenario.old.clone());
        world.repeat_finished().await?;
        world.program = new;
    }
    Ok(())
}

fn old_version(scenario: &Scenario, handler: &Handler) -> Option<Handler> {
    scenario.old.handlers.iter().copied().find(|old| old.consumer == handler.consumer)
}

fn adds_rule(old: &Handler, new: &Handler, rule: Rule) -> bool {
    let has_rule = |handler: &Handler| handler.sequence.is_some_and(|sequence| sequence.rule == rule);
    has_rule(new) && !has_rule(old)
}

fn needs_empty_queue(scenario: &Scenario) -> bool {
    let handlers = scenario.new.handlers.iter();
    let mut versions = handlers.filter_map(|new| Some((old_version(scenario, new)?, new)));
    scenario.change == Change::Merge
        || versions.any(|(old, new)| {
            let changes_number = old.sequence.zip(new.sequence).is_some_and(|(old, new)| old.number != new.number);
            changes_number || adds_rule(&old, new, Rule::Consecutive)
        })
}

async fn convert(world: &mut World<'_>, new: &Handler) -> Result<()> {
    let old = old_version(world.scenario, new);
    let statements = match world.scenario.change {
        _ if old == Some(*new) => return Ok(()),
        Change::AddSecondTenant(Conversion::Rewrite) => {
            let sql = recipe("changing", "Rewrite the rows", 0).replace("shop.fulfil", new.consumer);
            label(&sql, &[Step::RewriteSenderOfClaims, Step::RewriteSenderOfPositions])
        }
        Change::PrefixEntity(Conversion::Rewrite) => {
            let sql = recipe("changing", "Rewrite the rows", 1).replace("shop.orders", new.consumer);
            label(&sql, &[Step::RewriteEntity])
        }
        Change::SecondsToTimestamp(Conversion::Rewrite) => {
            let sql = recipe("changing", "Rewrite the rows", 2).replace("shop.orders", new.consumer);
            label(&sql, &[Step::RewriteNumber])
        }
        Change::SplitWithSameOptions if old.is_some() => return Ok(()),
        Change::SplitWithSameOptions => {
            let sql = if world.console.is_mysql() {
                recipe("runbook", "A handler was renamed", 1)
            } else {
                recipe("runbook", "A handler was renamed", 0)
            };
            let sql = sql.replace("billing.grant_credit", "shop.fulfil").replace("billing.credit", new.consumer);
            label(&sql, &[Step::CopyClaims, Step::CopyPositions])
        }
        _ => return rebuild(world, old, new).await,
    };
    for (step, sql) in statements {
        if world.takes(step) {
            world.console.execute(&sql).await?;
        }
    }
    Ok(())
}

/// Pairs each statement of a block with its step.
fn label(block: &str, steps: &[Step]) -> Vec<(Step, String)> {
    let statements: Vec<_> = block.trim().split_terminator(';').map(str::to_owned).collect();
    assert_eq!(statements.len(), steps.len(), "{block}");
    steps.iter().copied().zip(statements).collect()
}

/// "Rebuild the rows".
async fn rebuild(world: &mut World<'_>, old: Option<Handler>, new: &Handler) -> Result<()> {
    let rebuilds_claims = old.is_none_or(|old| {
        let is_merged = world.scenario.change == Change::Merge;
        is_merged || (old.sender, old.key) != (new.sender, new.key) || adds_rule(&old, new, Rule::RunTies)
    });
    let rebuilds_positions = old.is_none_or(|old| {
        let basis = |it: &Handler| (it.only, it.sender, it.sequence.map(|it| (it.entity, it.number)));
        basis(&old) != basis(new) || adds_rule(&old, new, Rule::Consecutive)
    });

    let deletes = recipe("changing", "Rebuild the rows", 0).replace("shop.fulfil", new.consumer);
    let deletes = label(&deletes, &[Step::DeleteClaims, Step::DeletePositions]);
    for ((step, sql), is_needed) in deletes.into_iter().zip([rebuilds_claims, rebuilds_positions]) {
        if is_needed && world.takes(step) {
            world.console.execute(&sql).await?;
        }
    }

    let applied = find_applied(world, new).await?;
    if rebuilds_claims && new.key.is_some() && world.takes(Step::ImportClaims) {
        let repeatable = applied.iter().filter(|message| world.can_come_back(message));
        world.service.import(repeatable.map(|message| new.key_claim(message, 0).unwrap()).collect()).await?;
    }
    if rebuilds_positions && new.sequence.is_some() && world.takes(Step::StorePositions) {
        let is_last = |it: &Message| !applied.iter().any(|other| other.has_order_of(it) && other.version > it.version);
        let last = applied.iter().filter(|message| is_last(message));
        world.service.import(last.map(|message| new.position_claim(message).unwrap()).collect()).await?;
    }
    Ok(())
}

/// Returns the messages for which the handler's work has been done, by whichever handler had it.
async fn find_applied<'a>(world: &mut World<'a>, handler: &Handler) -> Result<Vec<&'a Message>> {
    let records = Records::read(world).await?;
    let mut applied = world.select(|_, message| handler.takes(message));
    applied.retain(|message| {
        records.of(message).filter(|effect| effect.role == handler.role).any(|effect| match effect.state.as_str() {
            "deleted" => world.takes(Step::IncludeDeleted),
            "refused" => world.takes(Step::IncludeRefused),
            _ => true,
        })
    });
    Ok(applied)
}
