//! What the operator can find out from the service's table, the provider's records and the queue.

use anyhow::Result;

use super::console::Effect;
use super::message::Message;
use super::program::{Handler, Role};
use super::world::{Status, World};
use crate::runbook::listings::position_query;

/// The service's table at one moment.
pub(super) struct Records {
    effects: Vec<Effect>,
}

impl Records {
    pub(super) async fn read(world: &mut World<'_>) -> Result<Self> {
        Ok(Self { effects: world.console.effects().await? })
    }

    pub(super) fn of(&self, message: &Message) -> impl Iterator<Item = &Effect> {
        self.effects.iter().filter(|effect| effect.message == message.index)
    }

    pub(super) fn has_run(&self, message: &Message) -> bool {
        self.of(message).next().is_some()
    }

    /// Whether the message has what one run through all its handlers would have left.
    pub(super) fn is_done(&self, world: &World<'_>, message: &Message) -> bool {
        world.program.handlers_of(message).iter().all(|handler| self.is_done_by(world, message, handler))
    }

    pub(super) fn is_done_by(&self, world: &World<'_>, message: &Message, handler: &Handler) -> bool {
        let effects: Vec<_> = self.of(message).filter(|effect| effect.role == handler.role).collect();
        let [effect] = effects[..] else { return false };
        let charges = usize::from(world.program.purpose.is_some() && effect.state != "refused");
        let is_paid = handler.role == Role::Inner || world.provider.charges_of(message) == charges;

        let came_after_a_later_one = self.effects.iter().any(|earlier| {
            let other = &world.scenario.messages[earlier.message];
            let is_later = other.has_order_of(message) && handler.takes(other) && other.version > message.version;
            is_later && earlier.role == handler.role && earlier.tick < effect.tick
        });
        let is_in_order = handler.sequence.is_none() || effect.state == "by hand" || !came_after_a_later_one;
        effect.state != "wrong" && is_paid && is_in_order
    }
}

/// Returns the messages whose effect is wrong, or is missing and will not come from a retry.
pub(super) async fn find_damage<'a>(world: &mut World<'a>) -> Result<Vec<&'a Message>> {
    let records = Records::read(world).await?;
    let mut damaged = Vec::new();
    for message in world.select(|status, message| status != Status::Unsent && !records.is_done(world, message)) {
        let will_be_retried = world.statuses[message.index] == Status::Waiting && !records.has_run(message);
        if !will_be_retried || is_behind_a_position(world, message).await? {
            damaged.push(message);
        }
    }
    Ok(damaged)
}

async fn is_behind_a_position(world: &mut World<'_>, message: &Message) -> Result<bool> {
    for handler in world.program.handlers_of(message) {
        if let Some(sequence) = handler.sequence
            && look_up_position(world, &handler, message).await? >= Some(sequence.stored_number(message))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) async fn look_up_position(world: &mut World<'_>, handler: &Handler, of: &Message) -> Result<Option<i64>> {
    let claim = handler.position_claim(of).expect("the handler has a sequence");
    world.console.number(&position_query(handler.consumer, claim.stored_sender()?, claim.stored_entity()?)).await
}
