//! What the main flow takes and returns.

use tracing::Span;

use crate::claim::Claim;
use crate::pipeline::delivery::{Delivery, Mode, Verdict, Work};
use crate::telemetry::{self, InFlight};
#[cfg(feature = "replay")]
use crate::value::{decode, encode};

/// The messages for a handler that returns `Result<T, E>`, and what became of them.
pub struct Call<'a, T, E> {
    pub(super) delivery: Delivery<'a>,
    /// Set if the handler's value is stored for replay.
    pub(super) codec: Option<Codec<T>>,
    /// The handler's value, or `None` if no message was new.
    pub(super) output: Result<Option<T>, DeliveryError<E>>,
}

/// The error of a delivery, by its origin.
pub(super) enum DeliveryError<E> {
    Library(sqlx::Error),
    Handler(E),
}

/// How values are stored and replayed.
pub(crate) struct Codec<T> {
    /// Returns `None` if the value is not to be stored, because it would be replayed as another value.
    pub(crate) encode: fn(&Claim, &T) -> sqlx::Result<Option<String>>,
    /// Returns `None` if the stored value does not have the type `T`.
    pub(crate) decode: fn(&Claim, &str) -> Option<T>,
}

impl<'a, T, E> Call<'a, T, E> {
    pub(super) fn new(delivery: Delivery<'a>, codec: Option<Codec<T>>) -> Self {
        Self { delivery, codec, output: Ok(None) }
    }

    /// Delivers one message.
    #[must_use]
    pub fn single(claim: &'a Claim) -> Self {
        let delivery = Delivery::new(std::slice::from_ref(claim), Mode::Single, telemetry::message_span(claim));
        Self::new(delivery, None)
    }

    /// Delivers messages that succeed or fail together.
    #[must_use]
    pub fn each(claims: &'a [Claim]) -> Self {
        let span = claims.first().map_or_else(Span::none, |first| telemetry::batch_span(first, claims.len()));
        Self::new(Delivery::new(claims, Mode::Each, span), None)
    }

    /// Records the handler's result and how long it took, and returns whether to commit.
    pub(super) fn record_result(&mut self, result: Result<T, E>, in_flight: &InFlight<'_>) -> Verdict {
        // A batch does this for each of its messages.
        if !self.delivery.is_batch() {
            telemetry::record_handler_time(self.delivery.consumer(), in_flight.start.elapsed());
            self.delivery.work.after_handler.ok_or_timed_out = result.is_ok();
        }
        let Delivery { claims, work, .. } = &mut self.delivery;
        self.output = Codec::keep_value(self.codec.as_ref(), result, claims, work, 0).map(Some);
        Verdict::of(&self.output)
    }

    /// Returns the value of one of the library's steps. Its error becomes the output, even in place of the handler's.
    pub(super) fn record_step<V>(&mut self, step: sqlx::Result<V>) -> Option<V> {
        match step {
            Ok(value) => Some(value),
            Err(error) => {
                self.output = Err(DeliveryError::Library(error));
                None
            }
        }
    }
}

#[cfg(feature = "replay")]
impl<'a, T: serde::Serialize + serde::de::DeserializeOwned, E> Call<'a, T, E> {
    /// Delivers one message, and stores the handler's value.
    #[must_use]
    pub fn replay(claim: &'a Claim) -> Self {
        let mut delivery = Self::single(claim).delivery;
        delivery.replays = true;
        Self::new(delivery, Some(Codec { encode, decode }))
    }
}

impl<T> Codec<T> {
    /// With a codec, hands a message's value to the pipeline, which stores it before the commit.
    pub(super) fn keep_value<E>(
        codec: Option<&Self>,
        result: Result<T, E>,
        claims: &[Claim],
        work: &mut Work,
        index: usize,
    ) -> Result<T, DeliveryError<E>> {
        let value = result.map_err(DeliveryError::Handler)?;
        if let Some(codec) = codec
            && let Some(json) = (codec.encode)(&claims[index], &value).map_err(DeliveryError::Library)?
        {
            work.keep_value(index, json);
        }
        Ok(value)
    }
}

impl<E> DeliveryError<E> {
    pub(super) fn as_library_error(&self) -> Option<&sqlx::Error> {
        if let Self::Library(error) = self { Some(error) } else { None }
    }
}
