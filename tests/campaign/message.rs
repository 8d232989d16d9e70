//! The messages of a round. `checker.py` repeats the rules that derive a message's kind from its id.

use fastrand::Rng;

pub(crate) const MESSAGES: u32 = 1000;
pub(crate) const KINDS: u32 = 7;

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
        self.id >= MESSAGES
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
            _ => Kind::Covered,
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
