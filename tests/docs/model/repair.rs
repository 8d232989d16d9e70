//! The operator follows "Repair messages".

use anyhow::{Result, ensure};
use fastrand::Rng;

use super::command::Command;
use super::message::{Arrival, Message};
use super::program::{Handler, Role};
use super::records::{Records, find_damage, look_up_position};
use super::scenario::Change;
use super::service::{Body, insert_effect};
use super::step::Step;
use super::world::{Status, World};

/// The repair that the operator would like to make.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Way {
    Settle,
    Rerun,
}

impl Way {
    pub(super) fn pick(rng: &mut Rng) -> Self {
        if rng.u8(..3) == 0 { Self::Settle } else { Self::Rerun }
    }
}

pub(super) async fn repair_damage(world: &mut World<'_>) -> Result<()> {
    let damaged = find_damage(world).await?;
    let way = Way::pick(&mut world.rng);
    repair(world, &damaged, way).await
}

/// Repairs messages, which are in the order of their versions.
pub(super) async fn repair<'a>(world: &mut World<'a>, messages: &[&'a Message], way: Way) -> Result<()> {
    let mut remaining = messages.to_vec();
    while let Some(&first) = remaining.first() {
        let handlers = world.program.handlers_of(first);
        let mut operator = Operator { world, handlers, transaction: None };
        let result = if operator.handlers.iter().any(|handler| handler.sequence.is_some()) {
            let of_entity: Vec<_> = remaining.extract_if(.., |other| operator.shares_entity(first, other)).collect();
            Box::pin(operator.repair_entity(&of_entity, way)).await
        } else {
            Box::pin(operator.repair_one(remaining.remove(0), way)).await
        };
        // Only a failure leaves a transaction open.
        if let Some(transaction) = operator.transaction {
            transaction.roll_back().await;
        }
        result?;
    }
    Ok(())
}

/// The repairs for one entity.
struct Plan<'a> {
    to_settle: Vec<&'a Message>,
    to_rerun: Vec<&'a Message>,
    /// The handlers that have to run those messages.
    handlers: Vec<Handler>,
}

/// Works on messages that pass through the same handlers.
struct Operator<'w, 'a> {
    world: &'w mut World<'a>,
    handlers: Vec<Handler>,
    transaction: Option<Command>,
}

impl<'a> Operator<'_, 'a> {
    /// "Settle a message" or "Rerun a message". Without `replay`, both begin by storing the missing claims, so the cases
    /// that forbid a rerun are checked only once, after that.
    async fn repair_one(&mut self, message: &'a Message, way: Way) -> Result<()> {
        self.store_claims(message, way).await?;
        let records = Records::read(self.world).await?;
        let handlers = self.handlers_to_rerun(&records, &[message]);
        self.let_traffic_in(message).await?;

        if way == Way::Settle || self.must_settle(message, &handlers) {
            self.correct_effects(&records, message).await?;
            return self.commit(message).await;
        }
        self.undo(&records, message, &handlers).await?;
        self.commit(message).await?;
        self.deliver(message, &handlers).await
    }

    /// "With a sequence".
    async fn repair_entity(&mut self, damaged: &[&'a Message], way: Way) -> Result<()> {
        // Step 2.
        let mut positions = Vec::new();
        for handler in self.handlers.iter().filter(|handler| handler.sequence.is_some()) {
            positions.push((*handler, look_up_position(self.world, handler, damaged[0]).await?));
        }
        let records = Records::read(self.world).await?;
        let Plan { to_settle, to_rerun, handlers } = self.plan(&records, damaged, way);

        // Step 3.
        for &message in &to_settle {
            self.store_claims(message, Way::Settle).await?;
        }
        for &message in &to_rerun {
            self.store_claims(message, Way::Rerun).await?;
        }
        for &message in &to_settle {
            self.correct_effects(&records, message).await?;
        }
        for &message in &to_rerun {
            self.undo(&records, message, &handlers).await?;
        }
        for (handler, from) in positions {
            let first_to_rerun = to_rerun.first().filter(|_| handlers.contains(&handler));
            self.set_position(&handler, from, to_settle.last().copied(), first_to_rerun.copied()).await?;
        }
        self.commit(damaged[0]).await?;

        // Step 4. Not every settled message can be delivered again.
        for message in to_settle {
            if self.world.rng.bool() {
                self.world.call(message, Role::Outer, Body::Works).await?;
            }
        }
        for message in to_rerun {
            self.deliver(message, &handlers).await?;
        }
        Ok(())
    }

    /// Step 2 of "With a sequence". Messages of the same second count as equal, whatever the handlers' number is.
    fn plan(&self, records: &Records, damaged: &[&'a Message], way: Way) -> Plan<'a> {
        let (first, last) = (damaged[0], damaged[damaged.len() - 1]);
        let sent = self.world.select(|status, other| status != Status::Unsent && self.shares_entity(first, other));
        let (done, mut to_repair): (Vec<&Message>, Vec<&Message>) =
            sent.into_iter().partition(|it| records.is_done(self.world, it));
        to_repair.retain(|message| {
            let is_damaged = damaged.iter().any(|other| other.index == message.index);
            is_damaged || (message.second <= last.second && self.world.takes(Step::RepairEarlier))
        });

        // Rerun from the earliest message that allows it, and settle those before it.
        for (index, start) in to_repair.iter().enumerate().filter(|_| way == Way::Rerun) {
            let mut to_rerun = to_repair[index..].to_vec();
            to_rerun.extend(done.iter().filter(|it| it.second >= start.second && self.world.takes(Step::RerunLater)));
            to_rerun.sort_by_key(|message| message.version);
            let handlers = self.handlers_to_rerun(records, &to_rerun);
            let to_settle = to_repair[..index].to_vec();
            let splits_a_tie = to_settle.last().is_some_and(|settled| settled.second == start.second);
            if !splits_a_tie && !to_rerun.iter().any(|message| self.must_settle(message, &handlers)) {
                return Plan { to_settle, to_rerun, handlers };
            }
        }
        Plan { to_settle: to_repair, to_rerun: Vec::new(), handlers: Vec::new() }
    }

    fn shares_entity(&self, message: &Message, other: &Message) -> bool {
        other.has_order_of(message) && self.handlers[0].takes(other)
    }

    /// Leaves the outer handler out if it has done its work for all the messages.
    fn handlers_to_rerun(&self, records: &Records, messages: &[&Message]) -> Vec<Handler> {
        match self.handlers[..] {
            [outer, inner] if messages.iter().all(|it| records.is_done_by(self.world, it, &outer)) => vec![inner],
            _ => self.handlers.clone(),
        }
    }

    fn must_settle(&self, message: &Message, handlers: &[Handler]) -> bool {
        let is_expired = handlers.iter().any(|handler| handler.rejects_age(self.world.age(message)));
        let has_called = handlers[0].role == Role::Outer && self.world.provider.callers.contains(&message.index);
        is_expired || (has_called && self.world.takes(Step::SettleInstead))
    }

    /// For a rerun, leaves out the claims that must exist.
    async fn store_claims(&mut self, message: &'a Message, way: Way) -> Result<()> {
        let step = if way == Way::Settle { Step::StoreClaimsToSettle } else { Step::StoreClaimsToRerun };
        for handler in self.handlers.clone() {
            let Some(claim) = handler.key_claim(message, 0) else { continue };
            self.let_traffic_in(message).await?;
            if !self.world.takes(step) || (way == Way::Rerun && !self.may_lack_claim(message, handler.role).await?) {
                continue;
            }
            // The page's check of `Processed`. The keys are right, so it must never stop one who takes every step.
            if self.transaction().await.store_claim(claim).await?.is_processed() && self.world.takes_every_step() {
                let role = handler.role;
                ensure!(
                    self.may_lack_claim(message, role).await?,
                    "message {} had no claim for {role:?}",
                    message.index
                );
            }
        }
        self.commit(message).await
    }

    async fn may_lack_claim(&mut self, message: &Message, role: Role) -> Result<bool> {
        let has_run = Records::read(self.world).await?.of(message).any(|effect| effect.role == role);
        Ok(!has_run || message.arrival == Arrival::Old)
    }

    /// Replaces the effects that the operator has seen with those of one run.
    async fn correct_effects(&mut self, records: &Records, message: &'a Message) -> Result<()> {
        self.world.log.push(format!("message {} is settled", message.index));
        self.world.statuses[message.index] = Status::Acknowledged;
        if !self.world.takes(Step::CorrectEffects) {
            return Ok(());
        }
        for handler in self.handlers.clone() {
            self.delete_effects(records, message, handler.role).await?;
            let insert = insert_effect(self.world.next_tick(), message, handler.role, "by hand");
            self.execute(&insert, message).await?;
        }
        self.world.provider.charges.insert(message.index, usize::from(self.world.program.purpose.is_some()));
        Ok(())
    }

    /// Deletes the claims, and undoes the effects that the operator has seen.
    async fn undo(&mut self, records: &Records, message: &'a Message, handlers: &[Handler]) -> Result<()> {
        self.world.log.push(format!("message {} is undone from {:?} on", message.index, handlers[0].role));
        for handler in handlers {
            if let Some(claim) = handler.key_claim(message, 0)
                && self.world.takes(Step::DeleteClaim)
            {
                let deleted = self.transaction().await.delete_claim(handler.consumer, &claim).await;
                // An operator who stores no claims has to ignore this error too.
                if self.world.takes(Step::StoreClaimsToRerun) {
                    deleted?;
                }
                self.end_statement(message).await?;
            }
        }
        for handler in handlers {
            if self.world.takes(Step::Undo) {
                self.delete_effects(records, message, handler.role).await?;
            }
            if handler.role == Role::Outer {
                self.world.provider.charges.remove(&message.index);
            }
        }
        Ok(())
    }

    async fn delete_effects(&mut self, records: &Records, message: &'a Message, role: Role) -> Result<()> {
        for effect in records.of(message).filter(|effect| effect.role == role) {
            self.execute(&format!("DELETE FROM effects WHERE tick = {} AND role = '{role:?}'", effect.tick), message)
                .await?;
        }
        Ok(())
    }

    async fn deliver(&mut self, message: &Message, handlers: &[Handler]) -> Result<()> {
        self.world.statuses[message.index] = Status::Acknowledged;
        if self.world.takes(Step::Deliver) {
            self.world.call(message, handlers[0].role, Body::Works).await?;
        }
        Ok(())
    }

    /// "Set a position", if the handler has one that breaks the rule.
    async fn set_position(
        &mut self,
        handler: &Handler,
        from: Option<i64>,
        last_settled: Option<&'a Message>,
        first_to_rerun: Option<&'a Message>,
    ) -> Result<()> {
        let (Some(sequence), Some(message)) = (handler.sequence, last_settled.or(first_to_rerun)) else {
            return Ok(());
        };
        let lowest = last_settled.map(|message| sequence.stored_number(message));
        let highest = first_to_rerun.map(|message| sequence.stored_number(message) - 1);
        let (step, to) = match (from, lowest, highest) {
            (None, Some(lowest), _) => (Step::InsertPosition, lowest),
            (Some(from), Some(lowest), _) if from < lowest => (Step::MoveUp, lowest),
            (Some(from), _, Some(highest)) if from > highest => (Step::MoveDown, highest),
            _ => return Ok(()),
        };

        if self.world.takes(step) {
            let claim = handler.position_claim(message).unwrap();
            self.transaction().await.set_position(handler.consumer, &claim, from, to).await?;
            self.end_statement(message).await?;
        }
        Ok(())
    }

    /// Returns the open transaction, or begins one.
    async fn transaction(&mut self) -> &mut Command {
        let transaction = match self.transaction.take() {
            Some(open) => open,
            None => self.world.service.begin_repair().await,
        };
        self.transaction.insert(transaction)
    }

    async fn execute(&mut self, sql: &str, message: &'a Message) -> Result<()> {
        self.transaction().await.execute(sql).await;
        self.end_statement(message).await
    }

    async fn end_statement(&mut self, message: &'a Message) -> Result<()> {
        if self.world.takes(Step::UseOneTransaction) {
            self.let_traffic_in(message).await
        } else {
            self.commit(message).await
        }
    }

    async fn commit(&mut self, message: &'a Message) -> Result<()> {
        if let Some(transaction) = self.transaction.take() {
            transaction.commit().await;
        }
        self.let_traffic_in(message).await
    }

    /// The page lets the consumer run only during a repair of its own, and only without a sequence.
    async fn let_traffic_in(&mut self, message: &'a Message) -> Result<()> {
        if self.world.scenario.change == Change::Repair || !self.world.takes(Step::Stop) {
            Box::pin(self.world.redeliver_meanwhile(message)).await?;
        }
        Ok(())
    }
}
