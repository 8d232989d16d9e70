//! The methods of `Claim` for working with its rows directly, without a delivery.

use sqlx::Transaction;

use crate::claim::Claim;
use crate::database::Database;
use crate::error::Error;
use crate::pipeline::delivery::validate;
use crate::store::errors::map_claim_error;
use crate::store::interface::LockWait;
use crate::store::rows::NewClaim;
use crate::store::timeout::{DEFAULT_WAIT, with_timeout};
use crate::store::token::random_token;

impl Claim {
    /// Inserts this claim in your own transaction, and returns `false` if it already exists.
    ///
    /// Use it to record a message that was processed some other way, so that a handler will skip it. Give the claim
    /// the handler's [`retention`](Self::retention). Otherwise it can be purged after seven days, and a redelivery then runs.
    ///
    /// To process a message, use [`join`](crate::join) instead, because this method does less:
    ///
    /// - It stores no replay value. A handler with `replay` answers a retry of the message with
    ///   [`Duplicate`](crate::Outcome::Duplicate), and has no response to return. To import saved responses, follow the
    ///   [guide](crate::guide::moving#saved-responses).
    /// - It compares only the consumer, the sender and the key. It stores a fingerprint, which later deliveries must match,
    ///   but does not compare it with an existing claim's. It ignores a sequence, `occurred_at`, `wait` and `isolation`.
    ///   If the claim has a fingerprint or one of those, it logs a warning.
    /// - It does not notice if the transaction ends before you commit.
    /// - On MySQL and MariaDB without a synced binary log, it can return `false` for a claim that is not yet on disk.
    ///
    /// # Errors
    ///
    /// Returns database errors, [`Error::InProgress`] and [`Error::NotMigrated`]. At some isolation levels, a claim that
    /// was committed after your transaction began causes a serialization failure. A new transaction then gets `false`.
    pub async fn insert<DB: Database>(&self, transaction: &mut Transaction<'_, DB>) -> sqlx::Result<bool> {
        if let Some(error) = self.validation_error() {
            return Err(error.into());
        }
        let Some(row) = NewClaim::new(self, random_token()) else {
            return Err(Error::MissingKey { consumer: self.consumer, part: "key".to_owned(), index: None }.into());
        };
        self.warn_about_ignored_options();

        let rows = [NewClaim { occurred_at: None, ..row }];
        let lock_wait = LockWait { server: with_timeout(DB::identify(transaction)).await?, limit: DEFAULT_WAIT };
        match with_timeout(DB::insert_claims(transaction, &rows, lock_wait)).await {
            Ok(inserted) => Ok(!inserted.tokens.is_empty()),
            Err(error) => Err(map_claim_error::<DB>(error, self.consumer)),
        }
    }

    /// Returns the key in its [stored form](crate::guide::keys#the-stored-form), to find the claim's row with SQL.
    ///
    /// The result can contain quotes, so bind it as a parameter.
    ///
    /// ```
    /// use idempotent_runtime::{Claim, Template};
    ///
    /// // Matches `key = "{id}", sender = "{company}"`.
    /// let claim = Claim::new("crm.import", "ACME 0042")?.sender("Müller");
    /// assert_eq!(claim.stored_key()?, "ACME%200042");
    /// assert_eq!(claim.stored_sender()?, "M%C3%BCller");
    ///
    /// // Matches `key = "order-{id}"`.
    /// let claim = Claim::new("crm.import", Template::new("order-{id}", &[&"a-7"])?)?;
    /// assert_eq!(claim.stored_key()?, "order-a%2D7");
    /// # Ok::<(), sqlx::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// If the claim is invalid, returns the error that its delivery would, including [`Error::ConsumerCollision`]. Returns
    /// [`Error::MissingKey`] if it has no key.
    pub fn stored_key(&self) -> sqlx::Result<&str> {
        validate(self)?;
        if self.key.is_empty() { Err(self.missing_part("key")) } else { Ok(&self.key) }
    }

    /// Returns the sender in its [stored form](crate::guide::keys#the-stored-form). A claim without a sender gives the
    /// empty string, as the tables have it.
    ///
    /// # Errors
    ///
    /// If the claim is invalid, returns the error that its delivery would. For a blank sender, that is
    /// [`Error::MissingKey`].
    pub fn stored_sender(&self) -> sqlx::Result<&str> {
        validate(self)?;
        Ok(&self.sender)
    }

    /// Returns the entity of the claim's [`sequence`](Self::sequence) in its
    /// [stored form](crate::guide::keys#the-stored-form), to find its row in `processed_messages_positions`.
    ///
    /// # Errors
    ///
    /// If the claim is invalid, returns the error that its delivery would. Returns [`Error::MissingKey`] if it has no
    /// entity.
    pub fn stored_entity(&self) -> sqlx::Result<&str> {
        validate(self)?;
        let position = self.position.as_ref().ok_or_else(|| self.missing_part("entity"))?;
        Ok(&position.entity)
    }

    fn missing_part(&self, part: &str) -> sqlx::Error {
        Error::MissingKey { consumer: self.consumer, part: part.to_owned(), index: self.index }.into()
    }

    fn warn_about_ignored_options(&self) {
        let options = [
            ("fingerprint", self.fingerprint.is_some()),
            ("sequence", self.position.is_some()),
            ("occurred_at", self.occurred_at.is_some()),
            ("wait", self.wait.is_some()),
            ("isolation", self.isolation.is_some()),
        ];
        let ignored: Vec<_> = options.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect();
        if !ignored.is_empty() {
            tracing::warn!(
                consumer = self.consumer,
                ignored = ignored.join(", "),
                "`Claim::insert` checks only the key; use `join` to process a message in your own transaction"
            );
        }
    }
}
