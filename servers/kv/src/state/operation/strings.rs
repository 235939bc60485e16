//! A list of byte strings, borrowed from the arguments of a request or from an encoded operation.
//!
//! `DEL` with a thousand keys should not copy them into one vector to be encoded, and into another
//! to be applied. [`Strings`] is a view over either form.
//!
//! In a log entry, the list is its number of strings, and then each string after its length. Both
//! numbers are LEB128. A single string, a `&[u8]`, is encoded in the same way.

use core::fmt;

use super::{DecodeError, Layout};
use resp::decode::Args;

/// A borrowed list of byte strings.
#[derive(Clone, Copy)]
pub struct Strings<'a>(Source<'a>);

#[derive(Clone, Copy, Debug)]
enum Source<'a> {
    /// The arguments of a client's request.
    Args(Args<'a>),
    Slices(&'a [&'a [u8]]),
    /// `bytes` begins with `count` length-prefixed strings, which are known to be well formed.
    Encoded {
        count: u32,
        bytes: &'a [u8],
    },
}

impl<'a> From<Args<'a>> for Strings<'a> {
    fn from(args: Args<'a>) -> Self {
        Self(Source::Args(args))
    }
}

impl<'a> From<&'a [&'a [u8]]> for Strings<'a> {
    fn from(slices: &'a [&'a [u8]]) -> Self {
        Self(Source::Slices(slices))
    }
}

impl<'a> Strings<'a> {
    /// No strings.
    pub const EMPTY: Self = Self(Source::Slices(&[]));

    /// The number of strings.
    pub fn len(&self) -> usize {
        match self.0 {
            Source::Args(args) => args.len(),
            Source::Slices(slices) => slices.len(),
            Source::Encoded { count, .. } => usize::try_from(count).unwrap_or(usize::MAX),
        }
    }

    /// Whether the list is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Iterates over the strings in order.
    pub fn iter(&self) -> impl Iterator<Item = &'a [u8]> + Clone + use<'a> {
        let mut rest = self.0;
        core::iter::from_fn(move || match &mut rest {
            Source::Args(args) => {
                let first = args.at(0);
                *args = args.skip(1);
                first
            }
            Source::Slices(slices) => slices.split_off_first().copied(),
            Source::Encoded { count, bytes } => {
                *count = count.checked_sub(1)?;
                Layout::take(bytes).ok()
            }
        })
    }

    /// Iterates over the strings two at a time. An odd last string is left out.
    pub fn pairs(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        let mut strings = self.iter();
        core::iter::from_fn(move || Some((strings.next()?, strings.next()?)))
    }
}

impl<'a> Layout<'a> for Strings<'a> {
    fn put(&self, out: &mut Vec<u8>) {
        push_length(out, self.len());
        self.iter().for_each(|string| string.put(out));
    }

    /// Decodes a list from the front of `rest`. It checks every length, so that iterating cannot
    /// fail.
    fn take(rest: &mut &'a [u8]) -> Result<Self, DecodeError> {
        let count = take_length(rest)?;
        let bytes = *rest;
        for _ in 0..count {
            <&[u8]>::take(rest)?;
        }
        Ok(Self(Source::Encoded { count, bytes }))
    }
}

impl PartialEq for Strings<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Strings<'_> {}

impl fmt::Debug for Strings<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts = self.iter().map(|string| string.escape_ascii().to_string());
        formatter.debug_list().entries(texts).finish()
    }
}

/// An owned list of strings, which is built by appending and kept in encoded form.
#[derive(Clone, Debug, Default)]
pub(super) struct OwnedStrings {
    count: u32,
    /// The strings, each prefixed with its length.
    pub(super) bytes: Vec<u8>,
}

impl OwnedStrings {
    pub(super) fn clear(&mut self) {
        self.count = 0;
        self.bytes.clear();
    }

    pub(super) fn push(&mut self, string: &[u8]) {
        string.put(&mut self.bytes);
        self.count += 1;
    }

    /// Adds the bytes that `write` appends as one string.
    ///
    /// `write` may return the offset of a field that it wrote. The result is that field's final
    /// offset, which is greater if the length prefix takes more than one byte.
    pub(super) fn push_with(
        &mut self,
        write: impl FnOnce(&mut Vec<u8>) -> Option<usize>,
    ) -> Option<usize> {
        let start = self.bytes.len();
        // The length is not known yet. Reserve one byte, which is enough for most strings.
        self.bytes.push(0);
        let offset = write(&mut self.bytes);
        let end = self.bytes.len();

        // Fill in the length. If it needs more than one byte, the string shifts to the right.
        match (u8::try_from(end - start - 1), self.bytes.get_mut(start)) {
            (Ok(short @ ..0x80), Some(byte)) => *byte = short,
            _ => {
                let mut length = Vec::new();
                push_length(&mut length, end - start - 1);
                self.bytes.splice(start..=start, length);
            }
        }

        self.count += 1;
        offset.map(|offset| offset + self.bytes.len() - end)
    }

    pub(super) fn strings(&self) -> Strings<'_> {
        let count = self.count;
        let bytes = &*self.bytes;
        Strings(Source::Encoded { count, bytes })
    }
}

/// A string comes after its length.
impl<'a> Layout<'a> for &'a [u8] {
    fn put(&self, out: &mut Vec<u8>) {
        push_length(out, self.len());
        out.extend_from_slice(self);
    }

    #[inline]
    fn take(rest: &mut &'a [u8]) -> Result<Self, DecodeError> {
        let len = take_length(rest)?;
        let len = usize::try_from(len).map_err(|_| DecodeError::Length)?;
        let (string, tail) = rest.split_at_checked(len).ok_or(DecodeError::Truncated)?;
        *rest = tail;
        Ok(string)
    }
}

/// Appends a length as LEB128. Lengths come from a decoder that refuses anything near 4 GiB, so
/// they fit 32 bits.
fn push_length(out: &mut Vec<u8>, len: usize) {
    let mut rest = u32::try_from(len).unwrap_or(u32::MAX);
    while rest >= 0x80 {
        out.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    out.push(rest.to_le_bytes()[0]);
}

/// Decodes a LEB128 length of at most 5 bytes from the front of `rest`.
#[inline]
fn take_length(rest: &mut &[u8]) -> Result<u32, DecodeError> {
    let mut len: u64 = 0;
    // Each byte carries 7 bits, lowest first. Its top bit says that another byte follows.
    for shift in (0..35).step_by(7) {
        let (byte, tail) = rest.split_first().ok_or(DecodeError::Truncated)?;
        *rest = tail;
        len |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            // A trailing zero byte is redundant, and only the shortest form is valid.
            if *byte == 0 && shift > 0 {
                return Err(DecodeError::Length);
            }
            return u32::try_from(len).map_err(|_| DecodeError::Length);
        }
    }
    Err(DecodeError::Length)
}
