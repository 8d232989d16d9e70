//! Names the results of deliveries, so that a test can compare them with a list.

use idempotent_runtime::{Error, Outcome};

/// Names each result by its outcome or its error variant.
pub(crate) fn labels<T>(results: &[sqlx::Result<Outcome<T>>]) -> Vec<String> {
    let label = |result: &sqlx::Result<Outcome<T>>| match result.as_ref().map_err(|error| Error::find(error)) {
        Ok(outcome) => outcome.as_str().to_owned(),
        Err(Some(error)) => format!("{error:?}").split(' ').next().unwrap().to_owned(),
        Err(None) => "failed".to_owned(),
    };
    results.iter().map(label).collect()
}
