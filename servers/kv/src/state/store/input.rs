//! Buffered input for loading a snapshot as a stream.
//!
//! The snapshot loader and the value types read through an [`Input`], one *item* at a time: a
//! number, a key with its value, or a member of a collection. The buffer grows to hold the longest
//! item, so the encoded map never has to be in memory beside the decoded one.

use std::io::{self, Read};

use crate::state::operation::{DecodeError, Layout};

/// The size of one read, unless a single item is longer.
const CHUNK_BYTES: usize = 256 * 1024;

/// Reads the bytes of a snapshot up to its checksum, and computes their CRC on the way.
pub(crate) struct Input<'a> {
    source: &'a mut dyn Read,
    /// The number of bytes before the checksum that are still in the source.
    unread: u64,
    buffer: Vec<u8>,
    /// The number of bytes at the start of `buffer` that are already parsed.
    used: usize,
    /// The CRC of all bytes that were read so far.
    sum: crc32fast::Hasher,
    /// An error of the source. Parsers see it as truncated input, and `finish` reports it.
    failure: Option<io::Error>,
}

impl<'a> Input<'a> {
    /// `head` was already read, and counts towards the checksum. The source has `unread` more
    /// bytes, followed by the checksum.
    pub(super) fn new(head: &[u8], source: &'a mut dyn Read, unread: u64) -> Self {
        let mut sum = crc32fast::Hasher::new();
        sum.update(head);
        Self {
            source,
            unread,
            buffer: Vec::new(),
            used: 0,
            sum,
            failure: None,
        }
    }

    /// Parses the next item. If `parse` runs out of bytes, it is called again from the item's start
    /// with more bytes. So it must have no side effects until it has decoded the whole item.
    pub(crate) fn item<T>(
        &mut self,
        mut parse: impl FnMut(&mut &[u8]) -> Result<T, DecodeError>,
    ) -> Result<T, DecodeError> {
        loop {
            let mut rest = &self.buffer[self.used..];
            match parse(&mut rest) {
                Ok(item) => {
                    self.used = self.buffer.len() - rest.len();
                    return Ok(item);
                }
                Err(DecodeError::Truncated) if self.fill() => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Parses a value that does not borrow from the buffer.
    pub(crate) fn take<T: for<'b> Layout<'b>>(&mut self) -> Result<T, DecodeError> {
        self.item(|rest| T::take(rest))
    }

    /// Whether everything is parsed.
    pub(super) fn is_empty(&self) -> bool {
        self.unread == 0 && self.used == self.buffer.len()
    }

    /// Skips the remaining bytes, and returns whether the checksum matches.
    pub(super) fn finish(mut self) -> io::Result<bool> {
        while self.fill() {
            self.used = self.buffer.len();
        }
        self.failure.map_or(Ok(()), Err)?;

        let mut sum = [0; 4];
        self.source.read_exact(&mut sum)?;
        Ok(self.sum.finalize() == u32::from_le_bytes(sum))
    }

    /// Drops the parsed bytes and reads more. Returns whether it read any.
    fn fill(&mut self) -> bool {
        self.buffer.drain(..core::mem::take(&mut self.used));

        // Doubling the buffer for a long item bounds how often that item is parsed again.
        let kept = self.buffer.len();
        let unread = usize::try_from(self.unread).unwrap_or(usize::MAX);
        let len = kept.max(CHUNK_BYTES).min(unread);
        self.buffer.resize(kept + len, 0);
        if let Err(failure) = self.source.read_exact(&mut self.buffer[kept..]) {
            self.buffer.truncate(kept);
            self.failure = Some(failure);
            self.unread = 0;
            return false;
        }

        self.sum.update(&self.buffer[kept..]);
        self.unread -= len as u64;
        len > 0
    }
}
