//! The values that Multi-Paxos decides. They are byte strings, held inline on targets without an
//! allocator, or on the heap.
//!
//! A value is a command with its term, or a configuration; see `crate::log`. A *vote* is a value
//! that a node has accepted, together with its ballot, and is stored in a journal record.

use clocks::{BufferTooSmall, Canonical, DecodeError};
use paxos_core::Bytes;

/// The maximum overhead of one vote in a record, including the record's own header.
pub(crate) const VOTE_OVERHEAD_BYTES: usize = 48;

/// A byte string in which [`Paxos`](crate::Paxos) keeps a command while it is in flight. Its
/// [`Canonical`] encoding is a 4-byte length followed by the bytes.
pub trait Value: Canonical + Clone + Eq + AsRef<[u8]> {
    /// The length of the longest value, in bytes.
    const BYTES_MAX: usize;

    /// Concatenates `parts`, which have `len` bytes in all. Returns `None` if that is too long.
    fn collect(parts: impl Iterator<Item = impl AsRef<[u8]>>, len: usize) -> Option<Self>;

    /// Calls `with` with a temporary buffer for a record of at most `W` votes, which take at most
    /// `len` bytes.
    fn with_buffer<const W: usize>(len: usize, with: impl FnOnce(&mut [u8]));
}

/// A value in fixed memory, for frames of `F` bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Inline<const F: usize>(Bytes<F>);

impl<const F: usize> AsRef<[u8]> for Inline<F> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl<const F: usize> Canonical for Inline<F> {
    const LEN_MAX: usize = 4 + Self::BYTES_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        put(self, buffer)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        take(bytes)
    }
}

impl<const F: usize> Value for Inline<F> {
    const BYTES_MAX: usize = F.saturating_sub(VOTE_OVERHEAD_BYTES);

    fn collect(mut parts: impl Iterator<Item = impl AsRef<[u8]>>, len: usize) -> Option<Self> {
        let mut bytes = Bytes::EMPTY;
        let is_whole =
            len <= Self::BYTES_MAX && parts.all(|part| bytes.extend(part.as_ref()).is_ok());
        is_whole.then_some(Inline(bytes))
    }

    fn with_buffer<const W: usize>(_: usize, with: impl FnOnce(&mut [u8])) {
        // `BYTES_MAX` leaves room for the overhead, so each vote fits in `F` bytes.
        with([[0; F]; W].as_flattened_mut());
    }
}

/// A value on the heap, for servers.
#[cfg(feature = "std")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Heap(std::boxed::Box<[u8]>);

#[cfg(feature = "std")]
impl AsRef<[u8]> for Heap {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

#[cfg(feature = "std")]
impl Canonical for Heap {
    const LEN_MAX: usize = 4 + Self::BYTES_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        put(self, buffer)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        take(bytes)
    }
}

#[cfg(feature = "std")]
impl Value for Heap {
    const BYTES_MAX: usize = 64 << 20;

    fn collect(parts: impl Iterator<Item = impl AsRef<[u8]>>, len: usize) -> Option<Self> {
        let mut bytes = std::vec::Vec::with_capacity((len <= Self::BYTES_MAX).then_some(len)?);
        parts.for_each(|part| bytes.extend_from_slice(part.as_ref()));
        Some(Heap(bytes.into_boxed_slice()))
    }

    fn with_buffer<const W: usize>(len: usize, with: impl FnOnce(&mut [u8])) {
        with(&mut std::vec![0; len]);
    }
}

#[cfg(all(feature = "std", feature = "defmt"))]
impl defmt::Format for Heap {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "{=[u8]:a}", self.as_ref());
    }
}

/// Encodes a value as its length and its bytes, and returns the rest of `buffer`. `Inline` and
/// `Heap` share this encoding, so that microcontrollers and servers can be in one group.
fn put<'a>(value: &impl Value, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
    let bytes = value.as_ref();
    let len = u32::try_from(bytes.len()).map_err(|_| BufferTooSmall)?;
    let mut rest = len.put(buffer)?;
    crate::wire::copy(
        rest.split_off_mut(..bytes.len()).ok_or(BufferTooSmall)?,
        bytes,
    );
    Ok(rest)
}

/// Decodes a value from the front of `bytes`, and returns it with the remaining bytes.
fn take<V: Value>(bytes: &[u8]) -> Result<(V, &[u8]), DecodeError> {
    let (len, mut rest) = u32::take(bytes)?;
    let bytes = rest
        .split_off(..len as usize)
        .ok_or(DecodeError::TooShort)?;
    let value = V::collect([bytes].into_iter(), bytes.len());
    Ok((value.ok_or(DecodeError::NotCanonical)?, rest))
}
