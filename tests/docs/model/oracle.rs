//! What must hold in the end. It follows from the messages and the new version's options alone.

use anyhow::Result;

use super::console::Effect;
use super::message::{Arrival, Message};
use super::program::{Handler, Role, Rule};
use super::world::{Status, World};

/// Returns a description of each effect that is lost, repeated, wrong or out of order, and of each stalled message.
pub(super) async fn judge(world: &mut World<'_>) -> Result<Vec<String>> {
    let effects = world.console.effects().await?;
    let (messages, program) = (&world.scenario.messages, &world.scenario.new);
    let mut faults = Vec::new();

    for message in messages {
        let mut report = |fault: String| faults.push(format!("message {}: {fault}", message.index));
        if message.arrival == Arrival::New && world.statuses[message.index] != Status::Acknowledged {
            report("its entity is stalled".to_owned());
        }

        let mut may_be_stale = false;
        for handler in program.handlers_of(message) {
            let role = handler.role;
            let of_handler = |effect: &&Effect| effect.role == role && handler.takes(&messages[effect.message]);
            let (own, others): (Vec<_>, Vec<_>) =
                effects.iter().filter(of_handler).partition(|effect| effect.message == message.index);

            may_be_stale |= is_superseded(message, &handler, messages);
            match own[..] {
                [] if may_be_stale => {}
                [effect] if effect.state != "wrong" => {}
                _ => report(format!("{role:?} has left {own:?}")),
            }

            // The operator can put a row behind later ones. A body cannot.
            for effect in own.iter().filter(|effect| handler.sequence.is_some() && effect.state != "by hand") {
                let mut before = others.iter().filter(|other| other.tick < effect.tick).map(|it| &messages[it.message]);
                if let Some(later) = before.find(|it| it.has_order_of(message) && it.version > message.version) {
                    report(format!("{role:?} ran after message {}", later.index));
                }
            }

            let is_booked = own.iter().any(|effect| effect.state != "refused");
            let charges = world.provider.charges_of(message);
            if role == Role::Outer && charges != usize::from(is_booked && program.purpose.is_some()) {
                report(format!("it has {charges} charges for {own:?}"));
            }
        }
    }
    Ok(faults)
}

/// Whether the newest message wins in this handler, and a newer one was delivered to it first.
fn is_superseded(message: &Message, handler: &Handler, messages: &[Message]) -> bool {
    let newest_wins = handler.sequence.is_some_and(|sequence| sequence.rule != Rule::Consecutive);
    let is_newer = |other: &&Message| other.has_order_of(message) && other.version > message.version;
    let came_first = |other: &Message| other.arrival != Arrival::New && handler.takes(other);
    newest_wins && message.arrival == Arrival::Late && messages.iter().filter(is_newer).any(came_first)
}
