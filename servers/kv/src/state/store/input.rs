//! Buffered input for loading a snapshot: it holds at least one item, and never the whole map.

use std::io::{self, Read};

use crate::state::operation::{DecodeError, Layout};

/// What is read at a time, unless one item is longer.
const CHUNK_BYTES: usize = 256 * 1024;

/// The bytes of a saved map before its checksum.
pub(crate) struct Input<'a> {
    source: &'a mut dyn Read,
    /// The bytes before the checksum that are still in the source.
    unread: u64,
    buffer: Vec<u8>,
    /// How much of the buffer is parsed.
    used: usize,
    sum: crc32fast::Hasher,
    failure: Option<io::Error>,
}

impl<'a> Input<'a> {
    /// `head` was read already. The source has `unread` more bytes, and then the checksum.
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

    /// Parses the next item. If `parse` runs out of bytes, it is called again with more of them, so
    /// it must change nothing before it has taken all that it needs.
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

    /// Parses a value that borrows nothing.
    pub(crate) fn take<T: for<'b> Layout<'b>>(&mut self) -> Result<T, DecodeError> {
        self.item(|rest| T::take(rest))
    }

    /// Whether everything is parsed.
    pub(super) fn is_empty(&self) -> bool {
        self.unread == 0 && self.used == self.buffer.len()
    }

    /// Skips what is left, and says whether the checksum is right.
    pub(super) fn finish(mut self) -> io::Result<bool> {
        while self.fill() {
            self.used = self.buffer.len();
        }
        self.failure.map_or(Ok(()), Err)?;
        let mut sum = [0; 4];
        self.source.read_exact(&mut sum)?;
        Ok(self.sum.finalize() == u32::from_le_bytes(sum))
    }

    /// Reads more, and says whether there was any.
    fn fill(&mut self) -> bool {
        self.buffer.drain(..core::mem::take(&mut self.used));
        let kept = self.buffer.len();
        let unread = usize::try_from(self.unread).unwrap_or(usize::MAX);
        let len = kept.max(CHUNK_BYTES).min(unread);
        self.buffer.resize(kept + len, 0);
        if let Err(failure) = self.source.read_exact(&mut self.buffer[kept..]) {
            self.buffer.truncate(kept);
            (self.failure, self.unread) = (Some(failure), 0);
            return false;
        }
        self.sum.update(&self.buffer[kept..]);
        self.unread -= len as u64;
        len > 0
    }
}
