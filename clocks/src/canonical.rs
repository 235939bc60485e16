//! One encoding for each value, the same on every processor.
//!
//! # The problem
//!
//! Stamps end up as keys of a database and in frames between unlike machines. A general format may write one value in
//! two ways, in the order of the processor's bytes, or so that a larger number sorts before a smaller one.
//!
//! # The idea
//!
//! Numbers are written whole, the highest byte first, and a value is its parts one after the other, the most important
//! part first. So wherever values have a total order and a fixed length, their bytes sort as they do. Each value
//! has one encoding and whatever else is read is refused, so that equal values have equal bytes and a hash over them
//! means something. What has no total order (vectors, versions, trees) has one encoding all the same.
//!
//! # Bounds
//!
//! [`Canonical::LEN_MAX`] bytes; writing and reading are linear in them. Reading is total: any bytes give a value or
//! a [`DecodeError`].

use core::fmt;
use core::net::SocketAddrV4;

/// A value that is written in exactly one way.
///
/// ```
/// use clocks::{Canonical, WallTime};
///
/// let mut buffer = [0; WallTime::LEN_MAX];
/// let bytes = WallTime::from_micros(258).to_bytes(&mut buffer).unwrap();
/// assert_eq!(bytes, [0, 0, 0, 0, 0, 0, 1, 2]);
/// assert_eq!(WallTime::from_bytes(bytes), Ok(WallTime::from_micros(258)));
/// ```
pub trait Canonical: Sized {
    /// The longest encoding there is, in bytes: what a buffer for any value needs.
    const LEN_MAX: usize;

    /// Writes the value to the front of `buffer` and returns what is left of it.
    ///
    /// # Errors
    ///
    /// [`BufferTooSmall`]: nothing of use is in the buffer. [`Canonical::LEN_MAX`] bytes are always enough.
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall>;

    /// Reads a value from the front of `bytes` and returns what follows it.
    ///
    /// # Errors
    ///
    /// [`DecodeError`], for whatever [`put`](Canonical::put) does not write.
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError>;

    /// Writes the value to the front of `buffer` and returns its bytes.
    ///
    /// # Errors
    ///
    /// As [`put`](Canonical::put).
    fn to_bytes<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a [u8], BufferTooSmall> {
        let left = self.put(buffer)?.len();
        let used = buffer.len().saturating_sub(left);
        buffer.get(..used).ok_or(BufferTooSmall)
    }

    /// The value that these bytes, all of them, stand for.
    ///
    /// # Errors
    ///
    /// As [`take`](Canonical::take), and [`DecodeError::TooLong`] if something follows.
    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        match Self::take(bytes)? {
            (value, []) => Ok(value),
            _ => Err(DecodeError::TooLong),
        }
    }
}

/// The caller's buffer has no room for the value. Offer one of [`Canonical::LEN_MAX`] bytes.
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

/// Why bytes are no value. Whoever wrote them is at fault, or what carried them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum DecodeError {
    /// The bytes end before the value does.
    TooShort,
    /// Something follows the value.
    TooLong,
    /// No value is written like this: parts out of order, a number out of its range, or a longer way to say something.
    NotCanonical,
    /// The value does not fit the capacity of the type that was asked for. Read it into a larger one.
    Capacity,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooShort => "the bytes end before the value does",
            Self::TooLong => "something follows the value",
            Self::NotCanonical => "no value is written like this: the bytes are damaged",
            Self::Capacity => "the value needs more capacity than this type has",
        })
    }
}

impl core::error::Error for DecodeError {}

macro_rules! numbers {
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

numbers! { u8 u16 u32 u64 u128 }

/// As they stand: for identifiers such as a hardware address.
impl<const N: usize> Canonical for [u8; N] {
    const LEN_MAX: usize = N;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let (place, rest) = buffer.split_first_chunk_mut().ok_or(BufferTooSmall)?;
        *place = *self;
        Ok(rest)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (array, rest) = bytes.split_first_chunk().ok_or(DecodeError::TooShort)?;
        Ok((*array, rest))
    }
}

/// The address, then the port: for members that are called by where they listen.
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
