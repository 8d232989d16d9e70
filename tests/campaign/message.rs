//! The messages of a round. `checker.py` repeats the rules that derive a message's kind, entity and number from its id.
//!
//! Each transfer goes to one of these handlers, by its [`Kind`]:
//!
//! | Options | Called |
//! |---|---|
//! | `key` | Singly, with `batch`, with `each` and with `join` |
//! | `key` and `sequence` | Singly and with `batch` |
//! | `key`, `sender`, `replay`, `fingerprint` and `occurred_at` | Singly, with `batch` and with `join` |
//! | `key`, `replay`, `fingerprint`, `occurred_at` and `consecutive_from` | Singly and with `batch` |
//! | `consecutive_from` without a key | Singly and with `batch` |
//! | `key` and `consecutive_from` | With `join` |
//!
//! With `fingerprint`, one delivery in five has another amount under the same key. In the third row, one in ten is an expired
//! event instead. Consecutive numbers arrive out of order, and some batches contain a message that always fails.
//!
//! One transfer in 17 is a ledger transfer, which would go wrong if it read outdated rows. Three are payouts: two use the safe
//! loop, and one the careless loop. Two are imports. About a third of all messages ignore statement errors.

use std::env;

use fastrand::Rng;
use idempotent_runtime::UnixSeconds;

pub(crate) const MESSAGES: u32 = 1000;
pub(crate) const KINDS: u32 = 17;
/// How many items a payout or an import has.
pub(crate) const ITEMS: u32 = 5;
/// The first id of the events that are past the retention. Adding it to an id keeps the kind.
const FIRST_EXPIRED: u32 = KINDS * MESSAGES;
/// How many entities each consecutive kind has.
const ENTITIES: u32 = 3;

/// How a message is delivered.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Single,
    Sequence,
    Each,
    Batch,
    SequenceBatch,
    Join,
    /// A transfer that happens only if the ledger covers it. It arrives both singly and in batches.
    Covered,
    /// With `replay`, `fingerprint` and `occurred_at`, singly and in batches.
    Payment,
    JoinedPayment,
    /// With those three options and `consecutive_from`, singly and in batches.
    Consecutive,
    /// With `consecutive_from` alone, singly and in batches.
    KeylessConsecutive,
    /// With `key` and `consecutive_from`.
    JoinedConsecutive,
    /// A safe loop over nested transactions, singly and in batches.
    Payout,
    JoinedPayout,
    /// A loop that can outlive its transaction.
    CarelessPayout,
    /// With `COPY` on PostgreSQL, singly and in batches.
    Import,
    JoinedImport,
}

impl Kind {
    pub(crate) fn is_joined(self) -> bool {
        matches!(
            self,
            Self::Join | Self::JoinedPayment | Self::JoinedConsecutive | Self::JoinedPayout | Self::JoinedImport
        )
    }
}

/// A transfer between two of eight accounts.
#[derive(Clone, Copy)]
pub(crate) struct Message {
    pub(crate) id: u32,
    pub(crate) payer: u32,
    pub(crate) payee: u32,
    pub(crate) cents: u32,
}

impl Message {
    pub(crate) fn new(seed: u32, id: u32) -> Self {
        let mut random = Rng::with_seed(u64::from(seed) << 32 | u64::from(id));
        Self { id, payer: random.u32(..8), payee: random.u32(..8), cents: random.u32(1..100) }
    }

    /// Returns a message whose handler always fails. It must never be acknowledged or have an effect.
    pub(crate) fn poison(seed: u32) -> Self {
        Self::new(seed, MESSAGES + fastrand::u32(..100))
    }

    pub(crate) fn is_poison(&self) -> bool {
        (MESSAGES..FIRST_EXPIRED).contains(&self.id)
    }

    /// Sometimes replaces the message with an event that is too old, or with another amount under the same key, if its
    /// handler must notice that. The two amounts race, and the one that commits is the original.
    pub(crate) fn maybe_alter(self) -> Self {
        match (self.kind(), fastrand::u8(..10)) {
            (Kind::Payment | Kind::JoinedPayment, 0) => Self { id: FIRST_EXPIRED + self.id, ..self },
            (Kind::Payment | Kind::JoinedPayment | Kind::Consecutive, 1 | 2) => {
                Self { cents: self.cents + 100, ..self }
            }
            _ => self,
        }
    }

    /// Dates a message up to 50 minutes before the round, and an expired one two hours before, which is past the retention
    /// even while the database's clock is behind. One message in five has no date, like a request to an HTTP endpoint.
    pub(crate) fn created(&self) -> Option<UnixSeconds> {
        let minutes = match self.id {
            FIRST_EXPIRED.. => 120,
            id if id.is_multiple_of(5) => return None,
            id => id % 51,
        };
        // On SQLite, this process's own clock is the one that steps.
        let start: i64 = env::var("ROUND_START").expect("no start time").parse().expect("invalid start time");
        Some(UnixSeconds(start - 60 * i64::from(minutes)))
    }

    /// Returns the entity of a consecutive message, which is the id of the entity's first message.
    pub(crate) fn entity(&self) -> u32 {
        self.id % (KINDS * ENTITIES)
    }

    pub(crate) fn number(&self) -> u32 {
        self.id / (KINDS * ENTITIES) + 1
    }

    /// Returns the id of another message of the same entity.
    pub(crate) fn id_of_number(&self, number: u32) -> u32 {
        self.entity() + (number - 1) * KINDS * ENTITIES
    }

    /// Whether the handler ignores statement errors, as careless code does. True for half of each kind.
    pub(crate) fn ignores_errors(&self) -> bool {
        !(self.id / KINDS).is_multiple_of(2)
    }

    pub(crate) fn kind(&self) -> Kind {
        match self.id % KINDS {
            0 => Kind::Single,
            1 => Kind::Sequence,
            2 => Kind::Each,
            3 => Kind::Batch,
            4 => Kind::SequenceBatch,
            5 => Kind::Join,
            6 => Kind::Covered,
            7 => Kind::Payment,
            8 => Kind::JoinedPayment,
            9 => Kind::Consecutive,
            10 => Kind::KeylessConsecutive,
            11 => Kind::JoinedConsecutive,
            12 => Kind::Payout,
            13 => Kind::JoinedPayout,
            14 => Kind::CarelessPayout,
            15 => Kind::Import,
            _ => Kind::JoinedImport,
        }
    }

    /// Returns three consecutive messages of this kind, this one among them. Groups do not overlap, so their batches
    /// run side by side instead of waiting for each other's claims.
    pub(crate) fn with_fixed_group(self, seed: u32) -> Vec<Self> {
        let first = self.id - self.id / KINDS % 3 * KINDS;
        (0..3).map(|index| first + index * KINDS).filter(|id| *id < MESSAGES).map(|id| Self::new(seed, id)).collect()
    }

    /// Returns this message and up to five recent ones of the same kind, which may repeat.
    pub(crate) fn with_neighbours(self, seed: u32) -> Vec<Self> {
        let ids = (0..fastrand::u32(..6)).filter_map(|_| self.id.checked_sub(KINDS * fastrand::u32(..9)));
        ids.map(|id| Self::new(seed, id)).chain([self]).collect()
    }
}
