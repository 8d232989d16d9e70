//! The sender and its queue, before, during and after the operator's work.

use std::time::Duration;

use anyhow::{Result, bail};
use fastrand::Rng;
use idempotent_runtime::{Disposition, Error};

use super::console::Console;
use super::message::{Arrival, Message};
use super::program::{Program, RETENTION_DAYS, Role};
use super::scenario::Scenario;
use super::service::{Body, Delivery, Provider, Service};
use super::step::Step;

/// Long enough for a claim to expire.
const PAUSE_DAYS: u32 = RETENTION_DAYS + 1;

/// What the queue knows of a message.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Status {
    Unsent,
    Waiting,
    DeadLetter,
    Acknowledged,
}

pub(super) struct World<'a> {
    pub(super) service: &'a Service,
    pub(super) console: &'a mut Console,
    pub(super) scenario: &'a Scenario,
    pub(super) rng: Rng,
    /// The version that gets the deliveries.
    pub(super) program: Program,
    pub(super) provider: Provider,
    /// By the index of the message.
    pub(super) statuses: Vec<Status>,
    /// What has happened, for the report of a failure.
    pub(super) log: Vec<String>,
    omitted: Option<Step>,
    today: u32,
    tick: i64,
}

impl<'a> World<'a> {
    pub(super) async fn new(
        service: &'a Service,
        console: &'a mut Console,
        scenario: &'a Scenario,
        rng: Rng,
        omitted: Option<Step>,
    ) -> Self {
        console.empty_tables().await;
        Self {
            service,
            console,
            scenario,
            rng,
            program: scenario.old.clone(),
            provider: Provider::default(),
            statuses: vec![Status::Unsent; scenario.messages.len()],
            log: Vec::new(),
            omitted,
            today: 0,
            tick: 0,
        }
    }

    /// Returns whether the operator takes a step that the page asks for.
    pub(super) fn takes(&self, step: Step) -> bool {
        self.omitted != Some(step)
    }

    pub(super) fn takes_every_step(&self) -> bool {
        self.omitted.is_none()
    }

    /// Delivers the old and the recent messages, with faults, repeats and a purge.
    pub(super) async fn run_history(&mut self) -> Result<()> {
        self.send_with_faults(Arrival::Old).await?;
        self.pause_and_purge().await?;
        self.send_with_faults(Arrival::Recent).await?;
        let archived = self.rng.choice(&self.scenario.messages).unwrap().order;
        for message in self.select(|_, message| message.order == archived) {
            let condition = format!("message = {} AND state = 'applied'", message.index);
            self.console.execute(&format!("UPDATE effects SET state = 'deleted' WHERE {condition}")).await?;
        }
        self.log.push("the operator begins".to_owned());
        Ok(())
    }

    /// Repeats the finished messages, delivers the remaining ones, and repeats them all again after a purge.
    pub(super) async fn carry_on(&mut self) -> Result<()> {
        self.log.push("the operator has finished".to_owned());
        self.repeat_finished().await?;
        for message in self.select(|status, _| matches!(status, Status::Unsent | Status::Waiting)) {
            self.send(message, Body::Works).await?;
        }
        self.pause_and_purge().await?;
        self.repeat_finished().await
    }

    /// Delivers `message` or another one again, as a running consumer may at any time.
    pub(super) async fn redeliver_meanwhile(&mut self, message: &'a Message) -> Result<()> {
        let other = self.rng.choice(&self.scenario.messages).unwrap();
        let message = if self.rng.bool() { message } else { other };
        if self.statuses[message.index] != Status::Unsent && self.can_come_back(message) {
            let body = if self.rng.u8(..4) == 0 { Body::Fails } else { Body::Works };
            self.send(message, body).await?;
        }
        Ok(())
    }

    /// Delivers a message from the queue, which then acknowledges it, retries it later, or gives up.
    pub(super) async fn send(&mut self, message: &Message, body: Body) -> Result<()> {
        let result = self.call(message, Role::Outer, body).await;
        let status = &mut self.statuses[message.index];
        match result {
            Ok(()) => *status = Status::Acknowledged,
            Err(error) if !is_expected(&error, body) => bail!("message {}: {error}", message.index),
            Err(_) if matches!(status, Status::Acknowledged | Status::DeadLetter) => {}
            Err(error) if Disposition::of(&error) == Disposition::DeadLetter => *status = Status::DeadLetter,
            Err(_) => *status = Status::Waiting,
        }
        Ok(())
    }

    /// Gives a message to its handler in the role `first`.
    pub(super) async fn call(&mut self, message: &Message, first: Role, body: Body) -> sqlx::Result<()> {
        let tick = self.next_tick();
        let handlers = self.program.handlers_of(message);
        let mut claims = handlers.iter().map(|handler| handler.claim(message, self.age(message), tick));
        // A delivery that meets the operator's transaction fails at once, because the operator waits for it.
        let outer = claims.next().filter(|_| first == Role::Outer).map(|claim| claim.wait(Duration::ZERO));
        let delivery = Delivery { message, tick, body, outer, inner: claims.next(), purpose: self.program.purpose };
        let result = self.service.deliver(delivery, &mut self.provider).await;
        self.log.push(format!("{tick}: message {} to {first:?}, {body:?}: {result:?}", message.index));
        result
    }

    pub(super) fn next_tick(&mut self) -> i64 {
        self.tick += 1;
        self.tick
    }

    /// Returns the days since the message was created.
    pub(super) fn age(&self, message: &Message) -> u32 {
        self.today - if message.arrival == Arrival::Old { 0 } else { PAUSE_DAYS }
    }

    /// Whether the sender may repeat a message. It goes back further than a week only if the options are made for that.
    pub(super) fn can_come_back(&self, message: &Message) -> bool {
        let Scenario { old, new, .. } = self.scenario;
        self.age(message) <= RETENTION_DAYS || (old.stops_old_messages() && new.stops_old_messages())
    }

    /// Returns messages in the order of their versions.
    pub(super) fn select(&self, filter: impl Fn(Status, &Message) -> bool) -> Vec<&'a Message> {
        self.scenario.messages.iter().filter(|message| filter(self.statuses[message.index], message)).collect()
    }

    async fn send_with_faults(&mut self, arrival: Arrival) -> Result<()> {
        for message in self.select(|_, message| message.arrival == arrival) {
            let body = self.pick_body(message);
            self.send(message, body).await?;
            if self.statuses[message.index] == Status::Acknowledged && self.rng.u8(..8) == 0 {
                // The acknowledgement is lost.
                self.statuses[message.index] = Status::Waiting;
            }
            if self.rng.u8(..3) == 0 {
                self.redeliver_meanwhile(message).await?;
            }
        }
        Ok(())
    }

    fn pick_body(&mut self, message: &Message) -> Body {
        let role = self.rng.choice(self.program.handlers_of(message)).unwrap().role;
        if self.rng.u8(..100) >= self.scenario.fault_percent {
            return Body::Works;
        }
        let faults =
            [Body::Miscalculates(role), Body::Rejects, Body::CommitsEarly, Body::Fails, Body::Fails, Body::Refuses];
        self.rng.choice(faults).unwrap()
    }

    /// Meanwhile the queue gives up on the messages that are still waiting.
    async fn pause_and_purge(&mut self) -> Result<()> {
        for message in self.select(|status, _| status == Status::Waiting) {
            self.statuses[message.index] = Status::DeadLetter;
        }
        self.today += PAUSE_DAYS;
        self.log.push("a purge".to_owned());
        self.console.age_claims(PAUSE_DAYS).await?;
        Ok(self.service.purge().await?)
    }

    /// Leaves some out, so that no repeat can be relied on to finish the operator's work.
    pub(super) async fn repeat_finished(&mut self) -> Result<()> {
        let mut finished = self.select(|status, _| matches!(status, Status::Acknowledged | Status::DeadLetter));
        finished.retain(|message| self.can_come_back(message));
        self.rng.shuffle(&mut finished);
        for message in finished {
            if self.rng.u8(..3) > 0 {
                self.send(message, Body::Works).await?;
            }
        }
        Ok(())
    }
}

fn is_expected(error: &sqlx::Error, body: Body) -> bool {
    match Error::find(error) {
        Some(Error::SequenceGap { .. } | Error::Expired { .. } | Error::InProgress { .. }) => true,
        Some(Error::TransactionLost { .. }) => body == Body::CommitsEarly,
        Some(_) => false,
        None => matches!(body, Body::Rejects | Body::Fails | Body::CommitsEarly),
    }
}
