//! Holds a delivery's connection between the steps of the main flow.

use sqlx::Pool;

use super::attempt::{Attempts, Miss, Next};
use super::commit::Claimed;
use super::delivery::Delivery;
use crate::store::guard::ConnectionGuard;
use crate::store::interface::Store;

/// One delivery's use of the pool. Dropping it rolls back an unfinished transaction, or closes the connection.
pub(crate) struct Session<'p, DB: Store> {
    /// The connection of the current attempt.
    guard: Option<ConnectionGuard<DB>>,
    attempts: Attempts<'p, DB>,
}

impl<'p, DB: Store> Session<'p, DB> {
    pub(crate) fn new(pool: &'p Pool<DB>, delivery: &Delivery<'_>) -> Self {
        Self { guard: None, attempts: Attempts::new(pool, delivery) }
    }

    /// Gets a connection, begins a transaction and claims the messages in it.
    pub(crate) async fn begin_and_claim(&mut self, delivery: &mut Delivery<'_>) -> Result<Claimed<'_, DB>, Miss> {
        delivery.validate()?;
        let guard = self.guard.insert(self.attempts.acquire(delivery).await?);
        self.attempts.try_claim(guard, delivery).await
    }

    /// Releases the connection after a miss, and decides whether to skip the messages, try again or fail.
    pub(crate) async fn resolve(&mut self, delivery: &mut Delivery<'_>, miss: Miss) -> sqlx::Result<Next> {
        match (self.guard.take(), miss) {
            (Some(guard), miss) => self.attempts.resolve(guard, delivery, miss).await,
            // A claim was invalid, or the pool had no connection.
            (None, Miss::Failed(error)) => Err(error),
            (None, Miss::NothingNew) => unreachable!("only the database can tell that no message is new"),
        }
    }
}
