//! Reads and writes the little-endian fields of frames and records.
//!
//! Nothing here panics: a truncated input, an invalid value or a full buffer gives `None`.

use crate::{Sequence, View};

/// The largest sequence number that is accepted, so that adding a window to one cannot overflow.
const SEQUENCE_MAX: Sequence = 1 << 62;
/// The highest view that is accepted, so that adding one to a view cannot overflow.
pub(crate) const VIEW_MAX: View = View::MAX - 1;

/// A cursor over the bytes that are left to read.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn array<const L: usize>(&mut self) -> Option<&'a [u8; L]> {
        let (array, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(array)
    }

    /// Reads a one-byte count, followed by that many arrays.
    pub(crate) fn arrays<const L: usize>(&mut self) -> Option<&'a [[u8; L]]> {
        let len = usize::from(self.u8()?) * L;
        Some(self.take(len)?.as_chunks().0)
    }

    /// Reads a two-byte length, followed by that many bytes.
    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = self.u16()?;
        self.take(usize::from(len))
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.array().map(|[byte]| *byte)
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        self.array().copied().map(u16::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().copied().map(u64::from_le_bytes)
    }

    /// Reads a `bool`. Only 0 and 1 are valid, so that each value has one encoding.
    pub(crate) fn flag(&mut self) -> Option<bool> {
        self.u8().filter(|byte| *byte <= 1).map(|byte| byte == 1)
    }

    /// Reads a view, and refuses one above [`VIEW_MAX`].
    pub(crate) fn view(&mut self) -> Option<View> {
        let view = View::from_le_bytes(*self.array()?);
        (view <= VIEW_MAX).then_some(view)
    }

    /// Reads a sequence number, and refuses one above [`SEQUENCE_MAX`].
    pub(crate) fn sequence(&mut self) -> Option<Sequence> {
        self.u64().filter(|sequence| *sequence <= SEQUENCE_MAX)
    }

    /// Reads a flag, and then a value if the flag is set. The outer `None` means invalid input.
    pub(crate) fn option<T>(&mut self, read: fn(&mut Self) -> Option<T>) -> Option<Option<T>> {
        if self.flag()? {
            read(self).map(Some)
        } else {
            Some(None)
        }
    }

    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (bytes, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(bytes)
    }
}

/// Writes into a buffer. Each call returns `None` if there is no room, or if a length overflows its
/// field.
pub(crate) struct Writer<'a> {
    buffer: &'a mut [u8],
    /// The number of bytes written so far.
    len: usize,
}

impl<'a> Writer<'a> {
    pub(crate) const fn new(buffer: &'a mut [u8]) -> Self {
        Writer { buffer, len: 0 }
    }

    /// Reserves the next `L` bytes, for the caller to fill.
    #[inline]
    pub(crate) fn room<const L: usize>(&mut self) -> Option<&mut [u8; L]> {
        let room = self.buffer.get_mut(self.len..)?.first_chunk_mut()?;
        self.len += L;
        Some(room)
    }

    #[inline]
    pub(crate) fn array<const L: usize>(&mut self, bytes: &[u8; L]) -> Option<()> {
        self.room().map(|room| *room = *bytes)
    }

    /// Writes the bytes without a length.
    pub(crate) fn put(&mut self, bytes: &[u8]) -> Option<()> {
        let room = self.buffer.get_mut(self.len..)?.get_mut(..bytes.len())?;
        copy(room, bytes);
        self.len += bytes.len();
        Some(())
    }

    /// Writes a one-byte count, followed by the arrays.
    pub(crate) fn arrays<const L: usize>(&mut self, arrays: &[[u8; L]]) -> Option<()> {
        self.u8(u8::try_from(arrays.len()).ok()?)?;
        self.put(arrays.as_flattened())
    }

    /// Writes a two-byte length, followed by the bytes.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Option<()> {
        self.u16(u16::try_from(bytes.len()).ok()?)?;
        self.put(bytes)
    }

    pub(crate) fn u8(&mut self, value: u8) -> Option<()> {
        self.array(&[value])
    }

    pub(crate) fn u16(&mut self, value: u16) -> Option<()> {
        self.array(&value.to_le_bytes())
    }

    pub(crate) fn u64(&mut self, value: u64) -> Option<()> {
        self.array(&value.to_le_bytes())
    }

    pub(crate) fn flag(&mut self, flag: bool) -> Option<()> {
        self.u8(u8::from(flag))
    }

    pub(crate) fn view(&mut self, view: View) -> Option<()> {
        self.array(&view.to_le_bytes())
    }

    /// Writes a flag that says whether there is a value, and then the value.
    pub(crate) fn option<T>(
        &mut self,
        value: Option<&T>,
        write: fn(&T, &mut Self) -> Option<()>,
    ) -> Option<()> {
        self.flag(value.is_some())?;
        value.map_or(Some(()), |value| write(value, self))
    }

    /// The bytes written so far.
    pub(crate) fn written(&self) -> &[u8] {
        self.buffer.get(..self.len).unwrap_or_default()
    }

    /// Returns the written bytes, with the lifetime of the buffer.
    pub(crate) fn finish(self) -> &'a [u8] {
        self.buffer.get(..self.len).unwrap_or_default()
    }
}

/// Copies as many elements as the shorter slice has. `copy_from_slice` would link panic code.
#[inline]
pub(crate) fn copy<T: Copy>(into: &mut [T], from: &[T]) {
    into.iter_mut()
        .zip(from)
        .for_each(|(target, value)| *target = *value);
}
