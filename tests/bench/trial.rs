//! Describes a single measurement.

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Trial {
    /// Workers deliver messages for a fixed time.
    Throughput(Load),
    /// One call delivers this many messages to an empty handler.
    Bulk(Bulk, i64),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Load {
    pub(crate) method: Method,
    pub(crate) workload: Workload,
    pub(crate) setup: Setup,
    pub(crate) workers: u16,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Method {
    Single,
    Batch,
    HandWritten,
    HandWrittenBatch,
    /// [`Method::Single`], built against the previous release.
    PreviousRelease,
    /// `idempotency-kit`.
    Redis,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Workload {
    /// New messages. Each worker has its own accounts, as with a partitioned stream.
    New,
    /// Like `New`, but one handler in a hundred fails after its write.
    Failing,
    Duplicates,
    /// All workers update the same accounts in random order.
    Shared,
    /// Like `Shared`, with each batch sorted by account.
    SharedSorted,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Setup {
    Local,
    /// Through a proxy that adds network latency.
    Remote,
    /// MariaDB with a synced binary log.
    BinaryLog,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Bulk {
    Keys,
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
            Self::Throughput(load) => load.setup,
            Self::Bulk(..) => Setup::Local,
        }
    }

    pub(crate) fn uses(self, method: Method) -> bool {
        matches!(self, Self::Throughput(load) if load.method == method)
    }
}
