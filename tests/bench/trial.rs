//! Describes a single measurement.

use std::time::Duration;

use crate::backend::ACCOUNTS;
use crate::engine::Engine;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Trial {
    /// Workers deliver messages for a fixed time.
    Throughput(Method, Load),
    /// One call delivers this many messages to an empty handler.
    Bulk(Bulk, i64),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Load {
    pub(crate) workload: Workload,
    pub(crate) setup: Setup,
    pub(crate) workers: u16,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Method {
    Single(Variant),
    Batch,
    /// A handler that calls a joined handler.
    SingleWithJoin,
    BatchWithJoin,
    /// `each`, with one statement for all messages.
    Each,
    HandWritten(Variant),
    HandWrittenBatch,
    /// [`Method::Single`], built against the previous release.
    BaselineSingle(Variant),
    BaselineBatch,
    /// [`Method::Single`], with the library's functions in place of the attribute.
    Function(Variant),
    FunctionBatch,
    BaselineFunction(Variant),
    BaselineFunctionBatch,
    /// `idempotency-kit`.
    Redis,
    /// A workflow with one transactional step.
    Durare,
}

/// The options of a single delivery. All but `Sequence` include `key`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Variant {
    Key,
    Replay,
    OccurredAt,
    Sequence,
    KeyAndSequence,
    Join,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Workload {
    /// New messages. Each worker has its own accounts, as with a partitioned stream.
    New,
    /// Like `New`, but messages fail at random after their write.
    Failing {
        percent: u8,
    },
    Duplicates,
    /// All workers credit the same 100 accounts, and sort each batch by account.
    SharedSorted,
    /// Transfers between two random accounts. The handler holds both locks for `pause`.
    Transfers {
        accounts: i32,
        pause: Duration,
    },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Setup {
    Local,
    /// Through a proxy that adds network latency.
    Remote,
    /// MariaDB with a synced binary log.
    BinaryLog,
    /// PostgreSQL with many constraints on other tables.
    Constraints(Constraints),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Constraints {
    /// The mode of the deferrable foreign keys.
    pub(crate) initially: Initially,
    /// The number of constraints that are not deferrable.
    pub(crate) ordinary: u32,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Initially {
    Immediate,
    Deferred,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Bulk {
    Keys,
    /// Keys, with a value stored for each.
    Replay,
    /// One message for each entity.
    Entities,
    /// Consecutive numbers of one entity.
    Offsets,
    RedeliveredOffsets,
}

#[derive(Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) messages: f64,
    pub(crate) seconds: f64,
    /// The growth of the client's peak resident memory. Measured in bulk trials only.
    pub(crate) kibibytes: f64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Metric {
    MessagesPerSecond,
    Milliseconds,
    Kibibytes,
}

impl Sample {
    pub(crate) fn get(self, metric: Metric) -> f64 {
        match metric {
            Metric::MessagesPerSecond => self.messages / self.seconds,
            Metric::Milliseconds => self.seconds * 1000.0,
            Metric::Kibibytes => self.kibibytes,
        }
    }
}

impl Trial {
    pub(crate) fn setup(self) -> Setup {
        match self {
            Self::Throughput(_, load) => load.setup,
            Self::Bulk(..) => Setup::Local,
        }
    }

    pub(crate) fn workers(self) -> u16 {
        match self {
            Self::Throughput(_, load) => load.workers,
            Self::Bulk(..) => 1,
        }
    }

    pub(crate) fn runs_on(self, engine: Engine) -> bool {
        match self.setup() {
            Setup::Local => engine == Engine::Postgres || !self.uses(Method::Durare),
            Setup::Remote => engine != Engine::Sqlite,
            Setup::BinaryLog => engine == Engine::MariaDb,
            Setup::Constraints(_) => engine == Engine::Postgres,
        }
    }

    pub(crate) fn uses(self, method: Method) -> bool {
        matches!(self, Self::Throughput(own, _) if own == method)
    }

    pub(crate) fn is_baseline(self) -> bool {
        use Method::{BaselineBatch, BaselineFunction, BaselineFunctionBatch, BaselineSingle};
        matches!(
            self,
            Self::Throughput(BaselineSingle(_) | BaselineBatch | BaselineFunction(_) | BaselineFunctionBatch, _)
        )
    }
}

impl Load {
    /// How many processes the workers are divided among.
    pub(crate) fn processes(self) -> u16 {
        if matches!(self.workload, Workload::Transfers { .. }) { 2 } else { 1 }
    }

    /// The size of the accounts table.
    pub(crate) fn accounts(self) -> i32 {
        match self.workload {
            Workload::Transfers { accounts, .. } => accounts.max(ACCOUNTS),
            _ => ACCOUNTS,
        }
    }
}
