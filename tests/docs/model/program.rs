//! A version of the service: its handlers' options, and the claims that follow from them.

use std::time::{Duration, SystemTime};

use idempotent_runtime::{Claim, Template, Ties, UnixSeconds};

use super::message::{Kind, Message};

const DAY: Duration = Duration::from_hours(24);
pub(super) const RETENTION_DAYS: u32 = 7;

#[derive(Clone, Debug)]
pub(super) struct Program {
    /// A message has one outer handler, and at most one inner one.
    pub(super) handlers: Vec<Handler>,
    /// The purpose of the key that the outer handlers pass to the payment provider, if they call it.
    pub(super) purpose: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Handler {
    pub(super) consumer: &'static str,
    pub(super) role: Role,
    /// The only kind of message that the handler gets, if it does not get all.
    pub(super) only: Option<Kind>,
    pub(super) sender: Sender,
    pub(super) key: Option<Key>,
    pub(super) sequence: Option<Sequence>,
    pub(super) retention: Retention,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Role {
    Outer,
    /// A `join` handler, which the outer one calls.
    Inner,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Sender {
    None,
    Tenant,
    /// An order's messages come from two sources in turn, so this is wrong with a sequence.
    Source,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Key {
    Id,
    OrderAndVersion,
    /// Wrong, because an order has several messages.
    Order,
    /// Wrong, because it changes between redeliveries.
    Attempt,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Sequence {
    pub(super) entity: Entity,
    pub(super) number: Number,
    pub(super) rule: Rule,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Entity {
    Order,
    PrefixedOrder,
    /// Wrong, because the field lacks its braces.
    Constant,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Number {
    Version,
    Seconds,
    Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Rule {
    SkipTies,
    RunTies,
    Consecutive,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Retention {
    Forever,
    Week,
    WeekWithOccurredAt,
}

impl Program {
    /// Returns the handlers that a message passes through, the outer one first.
    pub(super) fn handlers_of(&self, message: &Message) -> Vec<Handler> {
        let mut handlers: Vec<_> = self.handlers.iter().copied().filter(|handler| handler.takes(message)).collect();
        handlers.sort_by_key(|handler| handler.role == Role::Inner);
        handlers
    }

    pub(super) fn sequences(&self) -> impl Iterator<Item = Sequence> {
        self.handlers.iter().filter_map(|handler| handler.sequence)
    }

    /// Whether the options stop a message that comes back after more than a week.
    pub(super) fn stops_old_messages(&self) -> bool {
        self.handlers.iter().filter(|handler| handler.role == Role::Outer).all(|handler| {
            handler.retention != Retention::Week || handler.sequence.is_some_and(|it| it.rule != Rule::RunTies)
        })
    }
}

impl Handler {
    pub(super) fn takes(&self, message: &Message) -> bool {
        self.only.is_none_or(|kind| kind == message.kind)
    }

    pub(super) fn rejects_age(&self, days: u32) -> bool {
        self.key.is_some() && self.retention == Retention::WeekWithOccurredAt && days > RETENTION_DAYS
    }

    /// Returns the claim of a delivery.
    pub(super) fn claim(&self, message: &Message, days_old: u32, attempt: i64) -> Claim {
        let Some(mut claim) = self.key_claim(message, attempt) else {
            let claim = self.position_claim(message).expect("a handler has a key or a sequence");
            return self.with_rule(claim);
        };
        if self.retention == Retention::WeekWithOccurredAt {
            claim = claim.occurred_at(SystemTime::now() - days_old * DAY);
        }
        let Some(sequence) = self.sequence else { return claim };
        let entity = sequence.entity(message);
        self.with_rule(match sequence.number {
            Number::Timestamp => claim.sequence(entity, UnixSeconds(message.second)),
            _ => claim.sequence(entity, sequence.stored_number(message)),
        })
    }

    /// Returns what `Claim::of` would for a handler with these options.
    pub(super) fn key_claim(&self, message: &Message, attempt: i64) -> Option<Claim> {
        let claim = match self.key? {
            Key::Id => Claim::new(self.consumer, message.id),
            Key::OrderAndVersion => Claim::new(self.consumer, (message.order, message.version)),
            Key::Order => Claim::new(self.consumer, message.order),
            Key::Attempt => Claim::new(self.consumer, attempt),
        };
        let claim = self.with_sender(claim.unwrap(), message);
        Some(if self.retention == Retention::Forever { claim } else { claim.retention(RETENTION_DAYS * DAY) })
    }

    /// Returns a claim that only stores the message's number as its entity's position.
    pub(super) fn position_claim(&self, message: &Message) -> Option<Claim> {
        let sequence = self.sequence?;
        let entity = sequence.entity(message);
        let claim = match sequence.number {
            Number::Timestamp => Claim::in_sequence(self.consumer, entity, UnixSeconds(message.second)),
            _ => Claim::in_sequence(self.consumer, entity, sequence.stored_number(message)),
        };
        Some(self.with_sender(claim.unwrap(), message).ties(Ties::Skip))
    }

    fn with_sender(&self, claim: Claim, message: &Message) -> Claim {
        match self.sender {
            Sender::None => claim,
            Sender::Tenant => claim.sender(message.tenant),
            Sender::Source => claim.sender(if message.version % 2 == 0 { "web" } else { "till" }),
        }
    }

    fn with_rule(&self, claim: Claim) -> Claim {
        match self.sequence.map(|sequence| sequence.rule) {
            Some(Rule::Consecutive) => claim.consecutive_from(1),
            Some(Rule::RunTies) => claim.ties(Ties::Run),
            _ => claim.ties(Ties::Skip),
        }
    }
}

impl Sequence {
    fn entity(self, message: &Message) -> Template<'_> {
        let template = match self.entity {
            Entity::Order => Template::new("{order}", &[&message.order]),
            Entity::PrefixedOrder => Template::new("order:{order}", &[&message.order]),
            Entity::Constant => Template::new("order", &[]),
        };
        template.unwrap()
    }

    /// Returns the number as an operator writes it in SQL.
    pub(super) fn stored_number(self, message: &Message) -> i64 {
        match self.number {
            Number::Version => message.version,
            Number::Seconds => message.second,
            Number::Timestamp => message.second * 1_000_000,
        }
    }
}
