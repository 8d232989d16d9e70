//! Reads the results of a batch, also in the previous release, which this program is built against too.
#![allow(unexpected_cfgs, reason = "only the manifest in `programs.rs` has the feature")]

#[cfg(not(feature = "baseline"))]
pub(crate) use idempotent_runtime::per_message;

#[cfg(feature = "baseline")]
pub(crate) fn per_message<R: IntoIterator>(batch: sqlx::Result<R>) -> sqlx::Result<R::IntoIter> {
    batch.map(R::into_iter)
}
