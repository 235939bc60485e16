//! The [`Store`] trait, through which set reconciliation reads the caller's sorted keys.
//!
//! Both the initiator and the responder take a store. This file implements the trait for a sorted
//! slice, and for numbered records such as a table on flash ([`Indexed`]).

use core::convert::Infallible;

use super::Summary;
use super::key::is_before;

/// A source of unique keys in ascending byte order, each with a digest of its value.
///
/// A digest is any number that differs when the values do, usually the [`digest`](super::digest) of
/// the bytes. A version number is a valid digest only if the key has one writer. For a plain set of
/// keys it is a constant. Functions take a store by value, so implement this for a reference or a
/// small view. A view may leave out keys, such as those that the peer does not hold.
///
/// ```
/// use std::{collections::BTreeMap, convert::Infallible, ops::Bound};
/// use replication_core::reconcile::{Store, digest};
///
/// struct View<'a>(&'a BTreeMap<Vec<u8>, Vec<u8>>);
///
/// impl Store for View<'_> {
///     type Error = Infallible;
///
///     fn items(&mut self, from: &[u8]) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, u64), Infallible>> {
///         let items = self.0.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
///         items.map(|(key, value)| Ok((key, digest(value))))
///     }
/// }
/// ```
pub trait Store {
    /// The error of a failed read.
    type Error;

    /// Iterates over the keys at or after `from`, with their digests. `from` need not be a key of
    /// the store; it may be a prefix of one. The caller drops the iterator at the end of its range.
    fn items(
        &mut self,
        from: &[u8],
    ) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, u64), Self::Error>>;

    /// The summary of the keys from `from` up to but not including `until`, if the store knows it
    /// without reading them.
    ///
    /// With a running summary of all keys, two stores find out that they are equal without reading
    /// any key.
    fn summary(&mut self, from: &[u8], until: Option<&[u8]>) -> Option<Summary> {
        let _ = (from, until);
        None
    }
}

impl<S: Store> Store for &mut S {
    type Error = S::Error;

    fn items(
        &mut self,
        from: &[u8],
    ) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, u64), S::Error>> {
        S::items(self, from)
    }

    fn summary(&mut self, from: &[u8], until: Option<&[u8]>) -> Option<Summary> {
        S::summary(self, from, until)
    }
}

/// A sorted slice of keys and digests.
impl<K: AsRef<[u8]>> Store for &[(K, u64)] {
    type Error = Infallible;

    fn items(
        &mut self,
        from: &[u8],
    ) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, u64), Infallible>> {
        let first = self.partition_point(|(key, _)| is_before(key.as_ref(), Some(from)));
        let items = self.get(first..).unwrap_or(&[]);
        items.iter().map(|(key, digest)| Ok((key, *digest)))
    }
}

/// Sorted records that are read by their index, such as a table on flash or in a file.
///
/// ```
/// use replication_core::reconcile::{Indexed, Store};
///
/// // Records of 4 bytes: a key of 2, and a version that only one writer raises.
/// let flash = [0, 1, 0, 9, 0, 5, 0, 3];
/// let mut store = Indexed {
///     len: 2,
///     read: |index: usize| match flash.get(4 * index..) {
///         Some(&[a, b, c, d, ..]) => Ok(([a, b], u64::from(u16::from_be_bytes([c, d])))),
///         _ => Err("beyond the flash"),
///     },
/// };
/// assert_eq!(store.items(&[0, 2]).count(), 1);
/// ```
#[derive(Clone, Debug)]
pub struct Indexed<F> {
    /// How many records there are.
    pub len: usize,
    /// Reads the key and the digest of the record with this index.
    pub read: F,
}

impl<K: AsRef<[u8]>, E, F: FnMut(usize) -> Result<(K, u64), E>> Store for Indexed<F> {
    type Error = E;

    fn items(&mut self, from: &[u8]) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, u64), E>> {
        // Binary search for the first key at or after `from`.
        let mut low = 0;
        let mut high = self.len;
        let mut failure = None;
        while low < high && failure.is_none() {
            let middle = low.midpoint(high);
            match (self.read)(middle) {
                Ok((key, _)) if is_before(key.as_ref(), Some(from)) => low = middle + 1,
                Ok(_) => high = middle,
                Err(error) => failure = Some(Err(error)),
            }
        }

        // A read error during the search becomes the first item.
        let items = (low..self.len).map(&mut self.read);
        failure.into_iter().chain(items)
    }
}

#[cfg(feature = "defmt")]
impl<F> defmt::Format for Indexed<F> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Indexed {{ len: {}, .. }}", self.len);
    }
}
