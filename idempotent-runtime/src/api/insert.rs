//! Inserts a bare claim in the caller's transaction.

use sqlx::Transaction;

use crate::claim::Claim;
use crate::database::Database;
use crate::error::Error;
use crate::pipeline::errors::map_claim_error;
use crate::store::token::random_token;

impl Claim {
    /// Claims the message in a transaction of your own; `false` if it was claimed before. Do the work in the same
    /// transaction, and commit to keep the claim.
    ///
    /// It looks at consumer, sender and key, and at nothing else. [`deliver`](crate::deliver()) also notices when the
    /// transaction ends early. And MariaDB without a binary log shows a claim before it is on disk, so that a crash can
    /// take it back: `deliver` waits for it.
    ///
    /// # Errors
    ///
    /// The database's, [`Error::InProgress`] and [`Error::NotMigrated`]. If another delivery has claimed the message
    /// since your transaction began, some isolation levels answer with a conflict. Begin the transaction again: then it
    /// is `false`.
    pub async fn insert<DB: Database>(&self, transaction: &mut Transaction<'_, DB>) -> sqlx::Result<bool> {
        let keyless = || Error::MissingKey { consumer: self.consumer, part: "key".to_owned(), index: None };
        if let Some(error) = self.validation_error().or_else(|| self.key.is_empty().then(keyless)) {
            return Err(error.into());
        }
        let claimed = DB::claim(transaction, &[self], random_token()).await;
        Ok(!claimed.map_err(|error| map_claim_error::<DB>(error, self.consumer))?.is_empty())
    }
}
