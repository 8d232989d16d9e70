//! The claim on a message.

use std::borrow::Cow;
use std::time::Duration;

use sha2::{Digest as _, Sha256};

use crate::error::Error;
use crate::key::{self, KeyPart, MAX_KEY, MAX_SENDER};
use crate::timestamp::{Number, Timestamp};

/// Who processes a message, who sent it, and its key: whoever inserts this first does the work.
///
/// `#[idempotent]` makes one for each delivery. Make one yourself to work without the attribute, with
/// [`deliver`](crate::deliver()), or in a transaction of your own, with [`insert`](Self::insert).
#[derive(Clone, Debug)]
pub struct Claim {
    pub(crate) consumer: &'static str,
    /// In stored form; empty where none is told.
    pub(crate) sender: String,
    /// The sender where it is the same for all messages, for metrics.
    pub(crate) label: &'static str,
    /// In stored form; empty where the number alone decides.
    pub(crate) key: String,
    pub(crate) retention: Duration,
    pub(crate) fingerprint: Option<Vec<u8>>,
    /// In microseconds since 1970.
    pub(crate) occurred_at: Option<i64>,
    pub(crate) position: Option<Position>,
    /// Which item of a batch it is for.
    pub(crate) index: Option<usize>,
    pub(crate) validation_error: Option<ValidationError>,
}

/// The place of a message in the order of its entity.
#[derive(Clone, Debug)]
pub(crate) struct Position {
    /// In stored form.
    pub(crate) entity: String,
    pub(crate) number: i64,
}

/// Why a claim is refused before anything is done. It is told when the claim is used, so that making one is one
/// expression.
#[derive(Clone, Debug)]
pub(crate) enum ValidationError {
    /// The part that is absent, empty or blank.
    Missing(String),
    Consumer,
    Number,
}

impl Claim {
    /// Claims for `consumer` the message with this key; a tuple is a key of several parts. Claims are kept for a week
    /// unless [`retention`](Self::retention) says otherwise.
    ///
    /// ```
    /// # fn main() -> sqlx::Result<()> {
    /// use idempotent_runtime::Claim;
    ///
    /// // The same message as `#[idempotent(key = "{event.id}:{event.part}", sender = "stripe")]` sees.
    /// let claim = Claim::new("billing.grant-credit", ("evt_1", 2))?.sender("stripe");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::MissingKey`] where a part is absent, empty or blank, and [`Error::InvalidConsumer`].
    pub fn new(consumer: &'static str, key: impl KeyPart) -> sqlx::Result<Self> {
        let parts = key.key_parts();
        Self::without_key(consumer).with_key(key::template_of("{key}", parts.len()), &parts).checked()
    }

    /// Claims the place of a message in the order of its entity, by its number alone: an offset of a partition, say.
    ///
    /// # Errors
    ///
    /// [`Error::MissingKey`], [`Error::NumberTooLarge`] and [`Error::InvalidConsumer`].
    pub fn in_sequence(consumer: &'static str, entity: impl KeyPart, number: impl Number) -> sqlx::Result<Self> {
        Self::without_key(consumer).sequence(entity, number).checked()
    }

    fn checked(self) -> sqlx::Result<Self> {
        self.validation_error().map_or(Ok(self), |error| Err(error.into()))
    }

    pub(crate) fn without_key(consumer: &'static str) -> Self {
        let valid = (1..=128).contains(&consumer.len()) && consumer.bytes().all(|byte| byte.is_ascii_graphic());
        Self {
            consumer,
            sender: String::new(),
            label: "",
            key: String::new(),
            retention: Duration::from_hours(7 * 24),
            fingerprint: None,
            occurred_at: None,
            position: None,
            index: None,
            validation_error: (!valid).then_some(ValidationError::Consumer),
        }
    }

    /// Ids are unique only within their sender: a provider, a queue, a tenant.
    #[must_use]
    pub fn sender(self, sender: impl KeyPart) -> Self {
        let parts = sender.key_parts();
        self.with_sender(key::template_of("{sender}", parts.len()), &parts)
    }

    /// How long the claim is kept. It has to be longer than the sender's last redelivery.
    #[must_use]
    pub fn retention(mut self, retention: Duration) -> Self {
        self.retention = retention;
        self
    }

    /// When the producer says that the message came into being. One that is older than the retention and has no claim
    /// is refused with [`Error::Expired`], because it may have been processed and purged.
    #[must_use]
    pub fn occurred_at(mut self, time: impl Timestamp) -> Self {
        self.occurred_at = Some(time.unix_micros());
        self
    }

    /// Runs the message only if its number is above the last one that was applied to the same entity.
    #[must_use]
    pub fn sequence(self, entity: impl KeyPart, number: impl Number) -> Self {
        let parts = entity.key_parts();
        self.with_entity(key::template_of("{entity}", parts.len()), &parts).number(number)
    }

    /// What the message says. The same key with another fingerprint is refused with [`Error::FingerprintMismatch`].
    /// Parts may be absent here.
    #[must_use]
    pub fn fingerprint(self, content: impl KeyPart) -> Self {
        let parts = content.key_parts();
        self.with_fingerprint(key::template_of("{content}", parts.len()), &parts)
    }

    /// The number beside the entity.
    #[doc(hidden)]
    #[must_use]
    pub fn number(mut self, number: impl Number) -> Self {
        match (number.number(), &mut self.position) {
            (Some(number), Some(position)) => position.number = number,
            _ => self.validation_error = self.validation_error.or(Some(ValidationError::Number)),
        }
        self
    }

    pub(crate) fn with_key(mut self, template: &str, parts: &[Option<Cow<'_, str>>]) -> Self {
        self.key = self.filled(template, parts, MAX_KEY);
        self
    }

    pub(crate) fn with_sender(mut self, template: &str, parts: &[Option<Cow<'_, str>>]) -> Self {
        self.sender = self.filled(template, parts, MAX_SENDER);
        self
    }

    pub(crate) fn with_entity(mut self, template: &str, parts: &[Option<Cow<'_, str>>]) -> Self {
        self.position = Some(Position { entity: self.filled(template, parts, MAX_KEY), number: 0 });
        self
    }

    pub(crate) fn with_fingerprint(mut self, template: &str, parts: &[Option<Cow<'_, str>>]) -> Self {
        self.fingerprint = Some(key::fingerprint(template, parts));
        self
    }

    fn filled(&mut self, template: &str, parts: &[Option<Cow<'_, str>>], limit: usize) -> String {
        key::fill(template, parts, limit).unwrap_or_else(|part| {
            self.validation_error.get_or_insert(ValidationError::Missing(part.to_owned()));
            String::new()
        })
    }

    /// Returns the fingerprint to store with this claim.
    pub(crate) fn stored_fingerprint(&self) -> Option<&[u8]> {
        self.fingerprint.as_deref()
    }

    /// Returns whether a stored fingerprint is known to belong to different content.
    pub(crate) fn fingerprint_conflicts_with(&self, stored: &[u8]) -> bool {
        self.fingerprint.as_ref().is_some_and(|fingerprint| key::contradicts(fingerprint, stored))
    }

    /// What makes two claims the same one.
    pub(crate) fn identity(&self) -> (&str, &str, &str) {
        (self.consumer, &self.sender, &self.key)
    }

    /// Whose order a message has to keep.
    pub(crate) fn entity(&self) -> (&str, &str, Option<&str>) {
        (self.consumer, &self.sender, self.position.as_ref().map(|position| &*position.entity))
    }

    /// The retention in microseconds, within the dates that databases know.
    pub(crate) fn retention_micros(&self) -> i64 {
        const CENTURY: i64 = 100 * 365 * 24 * 60 * 60 * 1_000_000;
        i64::try_from(self.retention.as_micros()).map_or(CENTURY, |micros| micros.min(CENTURY))
    }

    /// Why this claim is refused, if it is.
    pub(crate) fn validation_error(&self) -> Option<Error> {
        let consumer = self.consumer;
        Some(match self.validation_error.clone()? {
            ValidationError::Missing(part) => Error::MissingKey { consumer, part, index: self.index },
            ValidationError::Consumer => Error::InvalidConsumer { consumer },
            ValidationError::Number => Error::NumberTooLarge { consumer },
        })
    }

    /// A UUID for other services that is the same on every redelivery of this message. `purpose` tells the calls of one
    /// handler apart.
    #[must_use]
    pub fn idempotency_key(&self, purpose: &str) -> String {
        let mut hash = Sha256::new();
        let position = self.position.iter().flat_map(|position| [position.entity.clone(), position.number.to_string()]);
        let own = [self.consumer, &self.sender, &self.key, purpose].map(str::to_owned);
        for part in own.into_iter().chain(position.filter(|_| self.key.is_empty())) {
            // With its length before it, so that no two tuples of parts are the same bytes.
            hash.update((part.len() as u64).to_be_bytes());
            hash.update(part);
        }
        let mut bytes: [u8; 32] = hash.finalize().into();
        bytes[6] = bytes[6] & 0x0F | 0x80; // version 8: made by a scheme of one's own
        bytes[8] = bytes[8] & 0x3F | 0x80;
        let groups = [&bytes[..4], &bytes[4..6], &bytes[6..8], &bytes[8..10], &bytes[10..16]];
        groups.map(key::hexadecimal).join("-")
    }
}
