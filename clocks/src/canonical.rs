//! The canonical encoding: exactly one byte string per value, on every target.
//!
//! Timestamps are used as database keys and are sent between different architectures. A
//! general-purpose format may encode one value in several ways, depend on endianness, or sort a
//! larger number before a smaller one.
//!
//! Here integers are fixed-width and big-endian, and a value is the concatenation of its parts,
//! most significant first. So fixed-length values with a total order sort bytewise in that order.
//! Decoding rejects every other encoding, so equal values have equal bytes and can be compared by
//! hash. Values without a total order (vector clocks, versions, trees) also have a single encoding,
//! but its byte order means nothing.
//!
//! An encoding has at most [`Canonical::LEN_MAX`] bytes. Encoding and decoding take linear time,
//! and any input decodes to a value or a [`DecodeError`].

use core::fmt;
use core::net::SocketAddrV4;

/// A value with exactly one encoding.
///
/// ```
/// use clocks::{Canonical, WallTime};
///
/// let mut buffer = [0; WallTime::LEN_MAX];
/// let bytes = WallTime::from_micros(258).to_bytes(&mut buffer).unwrap();
/// assert_eq!(bytes, [0, 0, 0, 0, 0, 0, 1, 2]);
/// assert_eq!(WallTime::from_bytes(bytes), Ok(WallTime::from_micros(258)));
/// ```
#[diagnostic::on_unimplemented(
    note = "for a `Vec<u8>` or a `String` as a Paxos command, use `paxos_core::HeapBytes`",
    note = "`quorum::NodeId` needs the feature `clocks` of `quorum`"
)]
pub trait Canonical: Sized {
    /// The maximum length of an encoding, in bytes.
    const LEN_MAX: usize;

    /// Encodes the value at the start of `buffer` and returns the unused rest.
    ///
    /// # Errors
    ///
    /// [`BufferTooSmall`]; the buffer's contents are then unspecified. [`Canonical::LEN_MAX`] bytes
    /// are always enough.
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall>;

    /// Decodes a value from the start of `bytes` and returns it with the remaining bytes.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] for any input that [`put`](Canonical::put) would not produce.
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError>;

    /// Encodes the value at the start of `buffer` and returns the encoded bytes.
    ///
    /// # Errors
    ///
    /// As [`put`](Canonical::put).
    fn to_bytes<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a [u8], BufferTooSmall> {
        let unused = self.put(buffer)?.len();
        let used = buffer.len().saturating_sub(unused);
        buffer.get(..used).ok_or(BufferTooSmall)
    }

    /// Decodes a value that takes up all of `bytes`.
    ///
    /// # Errors
    ///
    /// As [`take`](Canonical::take), and [`DecodeError::TooLong`] if there are trailing bytes.
    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        match Self::take(bytes)? {
            (value, []) => Ok(value),
            _ => Err(DecodeError::TooLong),
        }
    }
}

/// The buffer is too small for the value. Pass one of [`Canonical::LEN_MAX`] bytes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct BufferTooSmall;

impl fmt::Display for BufferTooSmall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the buffer is too small for this value; LEN_MAX bytes are always enough")
    }
}

impl core::error::Error for BufferTooSmall {}

/// Why decoding failed. The bytes were written incorrectly or corrupted in transit.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum DecodeError {
    /// The input is truncated.
    TooShort,
    /// There are trailing bytes after the value.
    TooLong,
    /// The encoding is invalid: parts are out of order, a number is out of range, or a shorter
    /// encoding exists.
    NotCanonical,
    /// The value exceeds the capacity of the requested type. Decode it into a larger one.
    Capacity,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooShort => "the encoded value is truncated",
            Self::TooLong => "the encoded value has trailing bytes",
            Self::NotCanonical => "the encoding is invalid or not canonical",
            Self::Capacity => "the value needs more capacity than this type has",
        })
    }
}

impl core::error::Error for DecodeError {}

/// Implements [`Canonical`] for unsigned integers, as their big-endian bytes.
macro_rules! impl_for_integers {
    ($($number:ty)*) => {
        $(impl Canonical for $number {
            const LEN_MAX: usize = size_of::<Self>();

            #[inline]
            fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
                self.to_be_bytes().put(buffer)
            }

            #[inline]
            fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
                let (number, rest) = Canonical::take(bytes)?;
                Ok((Self::from_be_bytes(number), rest))
            }
        })*
    };
}

impl_for_integers! { u8 u16 u32 u64 u128 }

/// A byte array is its own encoding. This suits identifiers such as a MAC address.
impl<const N: usize> Canonical for [u8; N] {
    const LEN_MAX: usize = N;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let (chunk, rest) = buffer.split_first_chunk_mut().ok_or(BufferTooSmall)?;
        *chunk = *self;
        Ok(rest)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (array, rest) = bytes.split_first_chunk().ok_or(DecodeError::TooShort)?;
        Ok((*array, rest))
    }
}

/// Encodes the address and then the port, for members that are identified by their listen address.
impl Canonical for SocketAddrV4 {
    const LEN_MAX: usize = 6;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.port().put(self.ip().octets().put(buffer)?)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (address, rest) = <[u8; 4]>::take(bytes)?;
        let (port, rest) = u16::take(rest)?;
        Ok((Self::new(address.into(), port), rest))
    }
}
