//! What the main flow takes and returns.

use tracing::Span;

use crate::claim::Claim;
use crate::pipeline::delivery::{Delivery, Mode, Work};
use crate::telemetry;

/// The messages for a handler that returns `T`.
pub struct Call<'a, T> {
    pub(super) delivery: Delivery<'a>,
    /// Set if the handler's value is stored for replay.
    pub(super) codec: Option<Codec<T>>,
}

/// A call that has ended.
pub struct Finished<'a, T, E> {
    pub(super) call: Call<'a, T>,
    /// The handler's value, or `None` if no message was new.
    pub(super) output: Result<Option<T>, DeliveryError<E>>,
}

/// The error of a delivery, by its origin.
pub(super) enum DeliveryError<E> {
    Library(sqlx::Error),
    Handler(E),
}

/// How values are stored and replayed.
pub(super) struct Codec<T> {
    pub(super) encode: fn(&T) -> sqlx::Result<String>,
    /// Returns `None` if the stored value does not have the type `T`.
    pub(super) decode: fn(&Claim, &str) -> Option<T>,
}

impl<'a, T> Call<'a, T> {
    /// Delivers one message.
    #[must_use]
    pub fn single(claim: &'a Claim) -> Self {
        let delivery = Delivery::new(std::slice::from_ref(claim), Mode::Single, telemetry::message_span(claim));
        Self { delivery, codec: None }
    }

    /// Delivers messages that succeed or fail together.
    #[must_use]
    pub fn each(claims: &'a [Claim]) -> Self {
        let span = claims.first().map_or_else(Span::none, |first| telemetry::batch_span(first, claims.len()));
        Self { delivery: Delivery::new(claims, Mode::Each, span), codec: None }
    }

    /// Takes the handler's result. See [`Codec::keep_value`].
    pub(super) fn keep_value<E>(&mut self, result: Result<T, E>) -> Result<T, DeliveryError<E>> {
        Codec::keep_value(self.codec.as_ref(), result, &mut self.delivery.work, 0)
    }
}

impl<T> Codec<T> {
    /// With a codec, hands a message's value to the pipeline, which stores it before the commit.
    pub(super) fn keep_value<E>(
        codec: Option<&Self>,
        result: Result<T, E>,
        work: &mut Work,
        index: usize,
    ) -> Result<T, DeliveryError<E>> {
        let value = result.map_err(DeliveryError::Handler)?;
        if let Some(codec) = codec {
            work.values.insert(index, (codec.encode)(&value).map_err(DeliveryError::Library)?);
        }
        Ok(value)
    }
}

impl<E: From<sqlx::Error>> DeliveryError<E> {
    pub(super) fn as_library_error(&self) -> Option<&sqlx::Error> {
        if let Self::Library(error) = self { Some(error) } else { None }
    }

    pub(super) fn into_inner(self) -> E {
        match self {
            Self::Library(error) => error.into(),
            Self::Handler(error) => error,
        }
    }
}

/// Returns the handler's result, unless ending its transaction failed.
pub(super) fn output_of<T, E>(
    result: Result<T, DeliveryError<E>>,
    ended: sqlx::Result<()>,
) -> Result<Option<T>, DeliveryError<E>> {
    ended.map_err(DeliveryError::Library)?;
    result.map(Some)
}
