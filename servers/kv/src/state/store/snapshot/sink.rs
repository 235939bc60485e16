//! Buffered output for saving a snapshot.
//!
//! The parent module writes every field through a [`Sink`], which appends the CRC-32 that ends the
//! snapshot. `Input` is the counterpart for loading.

use std::io::{self, Write};

/// The number of bytes that are buffered before they are checksummed and written.
const CHUNK_LEN: usize = 64 * 1024;

/// Writes bytes in chunks, and computes their CRC-32 on the way.
pub(super) struct Sink<'a, W> {
    out: &'a mut W,
    sum: crc32fast::Hasher,
    chunk: Vec<u8>,
}

impl<'a, W: Write> Sink<'a, W> {
    pub(super) fn new(out: &'a mut W) -> Self {
        Self {
            out,
            sum: crc32fast::Hasher::new(),
            chunk: Vec::with_capacity(CHUNK_LEN),
        }
    }

    /// Appends the byte strings in order, and writes the buffer out once it is full.
    pub(super) fn push(&mut self, pieces: &[&[u8]]) -> io::Result<()> {
        for piece in pieces {
            self.chunk.extend_from_slice(piece);
        }
        if self.chunk.len() >= CHUNK_LEN {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sum.update(&self.chunk);
        self.out.write_all(&self.chunk)?;
        self.chunk.clear();
        Ok(())
    }

    /// Writes the buffered bytes, and then the checksum of all bytes.
    pub(super) fn finish(mut self) -> io::Result<()> {
        self.flush()?;
        self.out.write_all(&self.sum.finalize().to_le_bytes())
    }
}
