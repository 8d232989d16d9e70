//! The methods of `Claim` for finding its rows with SQL.

use crate::claim::Claim;
use crate::error::Error;
use crate::pipeline::validation::validate_values;

impl Claim {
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
        validate_values(self)?;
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
        validate_values(self)?;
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
        validate_values(self)?;
        let position = self.position.as_ref().ok_or_else(|| self.missing_part("entity"))?;
        Ok(&position.entity)
    }

    fn missing_part(&self, part: &str) -> sqlx::Error {
        Error::MissingKey { consumer: self.consumer, part: part.to_owned(), index: self.index }.into()
    }
}
