//! What a batch returns.

use std::ops::{Deref, DerefMut};
use std::{fmt, slice, vec};

/// The results of a batch: one for each message, in input order. `R` is a `Result<Outcome<T>, E>`.
///
/// A `?` on the call handles only a failure of the whole batch, so the compiler warns if this value is not used. Iterate
/// over it, use it as a slice, or convert it with `Vec::from`. The
/// [guide](crate::guide::batches#reading-the-results) says what to do with each result.
#[must_use = "each message has its own result, which may be an error: loop over them, and acknowledge only those that are `Ok`"]
#[derive(Clone, Eq)]
pub struct BatchResults<R>(Vec<R>);

impl<R> BatchResults<R> {
    /// Returns the results as a slice.
    #[must_use]
    pub fn as_slice(&self) -> &[R] {
        self
    }
}

// A derive would require `R: Default`, which no `Result` is.
impl<R> Default for BatchResults<R> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<R> Deref for BatchResults<R> {
    type Target = [R];

    fn deref(&self) -> &[R] {
        &self.0
    }
}

impl<R> DerefMut for BatchResults<R> {
    fn deref_mut(&mut self) -> &mut [R] {
        &mut self.0
    }
}

impl<R> AsRef<[R]> for BatchResults<R> {
    fn as_ref(&self) -> &[R] {
        self
    }
}

impl<R> IntoIterator for BatchResults<R> {
    type Item = R;
    type IntoIter = vec::IntoIter<R>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, R> IntoIterator for &'a BatchResults<R> {
    type Item = &'a R;
    type IntoIter = slice::Iter<'a, R>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, R> IntoIterator for &'a mut BatchResults<R> {
    type Item = &'a mut R;
    type IntoIter = slice::IterMut<'a, R>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

impl<R> From<BatchResults<R>> for Vec<R> {
    fn from(results: BatchResults<R>) -> Self {
        results.0
    }
}

/// For a function that stands in for a batch, such as a mock.
impl<R> From<Vec<R>> for BatchResults<R> {
    fn from(results: Vec<R>) -> Self {
        Self(results)
    }
}

/// Compares with other results, a `Vec`, an array or a slice.
impl<R: PartialEq, Other: AsRef<[R]> + ?Sized> PartialEq<Other> for BatchResults<R> {
    fn eq(&self, other: &Other) -> bool {
        self.0 == other.as_ref()
    }
}

impl<R: PartialEq> PartialEq<BatchResults<R>> for Vec<R> {
    fn eq(&self, other: &BatchResults<R>) -> bool {
        *self == other.0
    }
}

impl<R: fmt::Debug> fmt::Debug for BatchResults<R> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

#[cfg(test)]
mod tests {
    //! Ordinary code reads the results as it would read a `Vec`.

    use super::BatchResults;
    use crate::Outcome;

    const EXPECTED: [Result<Outcome<u8>, &str>; 2] = [Ok(Outcome::Processed(7)), Err("declined")];

    fn results() -> BatchResults<Result<Outcome<u8>, &'static str>> {
        Vec::from(EXPECTED).into()
    }

    #[test]
    fn they_are_compared_and_printed() {
        assert_eq!(results(), results());
        assert_eq!(results(), [Ok(Outcome::Processed(7)), Err("declined")]);
        assert_eq!(results(), vec![Ok(Outcome::Processed(7)), Err("declined")]);
        assert_eq!(results(), &EXPECTED[..]);
        assert_eq!(Vec::from(EXPECTED), results());
        assert_ne!(results(), [Ok(Outcome::Duplicate), Err("declined")]);
        assert_ne!(results(), []);
        assert_eq!(BatchResults::<Result<u8, u8>>::default(), []);
        assert_ne!(vec![EXPECTED[0]], results());
        assert_eq!(format!("{:?} {0:#?}", results()), format!("{EXPECTED:?} {EXPECTED:#?}"));
    }

    #[test]
    fn they_are_indexed_iterated_and_converted() {
        let mut results = results();
        assert_eq!((results.len(), results[1]), (2, EXPECTED[1]));
        assert!(matches!(results.as_slice(), [Ok(_), Err(_)]));
        assert!(EXPECTED.iter().zip(&results).all(|(expected, result)| expected == result));
        assert!(results.clone().into_iter().eq(EXPECTED));
        for result in &mut results {
            *result = result.or(Ok(Outcome::Stale));
        }
        assert_eq!(Vec::from(results), [EXPECTED[0], Ok(Outcome::Stale)]);
    }
}
