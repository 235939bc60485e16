//! A batch: the records that share one write and one sync.
//!
//! This is the unit that the journal appends and recovers. On disk it begins at a block boundary of
//! a segment file, and has a header followed by its records:
//!
//! ```text
//! header:  "btch" | replaces u32 | sequence u64 | oldest u64 | length u32 | records' CRC u32 | seal u32
//! record:  stream u32 | length u32 | bytes
//! ```
//!
//! Numbers are little endian, and zeros fill the last block. The *seal* is the header's own CRC-32.
//! It also covers the journal's random salt and the batch's location: the segment's generation,
//! which is its number, and the offset. So neither the old contents of a recycled segment nor a
//! record that imitates a header is taken for a batch.

use super::{BLOCK_BYTES, Position};
use crate::file::take;

const MAGIC: [u8; 4] = *b"btch";
pub(super) const HEADER_BYTES: usize = 36;
/// The maximum size of a batch in bytes, including 8 bytes of overhead for each record.
pub const BATCH_BYTES_MAX: usize = 1 << 30;
/// An emptied batch keeps at most this much memory. It covers the batches of a busy server, which
/// would otherwise take a page fault for each block.
const KEPT_BYTES_MAX: usize = 16 << 20;

/// Records that become durable together: after a crash all of them are there, or none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch {
    /// Room for the header, then the records.
    pub(super) bytes: Vec<u8>,
}

/// A record of the journal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Record<'a> {
    /// The stream that it was pushed to.
    pub stream: u32,
    /// The parts that were pushed, concatenated.
    pub bytes: &'a [u8],
}

impl Default for Batch {
    fn default() -> Self {
        let bytes = vec![0; HEADER_BYTES];
        Self { bytes }
    }
}

impl Batch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds one record, which consists of these parts. The caller chooses the stream number, which
    /// lets several logs share one journal, and so one sync.
    pub fn push(&mut self, stream: u32, parts: &[&[u8]]) {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        self.bytes.extend(stream.to_le_bytes());
        // The journal refuses a batch long before this saturates.
        let len = u32::try_from(len).unwrap_or(u32::MAX);
        self.bytes.extend(len.to_le_bytes());
        for part in parts {
            self.bytes.extend_from_slice(part);
        }
    }

    /// The size of the records in bytes, including 8 bytes of overhead for each.
    pub fn len(&self) -> usize {
        self.bytes.len() - HEADER_BYTES
    }

    /// Whether it has no record.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes all records.
    pub fn clear(&mut self) {
        self.bytes.truncate(HEADER_BYTES);
        self.bytes.shrink_to(KEPT_BYTES_MAX);
    }

    /// The records, in the order in which they were pushed.
    pub fn records(&self) -> impl Iterator<Item = Record<'_>> {
        records(&self.bytes[HEADER_BYTES..])
    }
}

/// Splits the bytes that follow a header into records.
pub(super) fn records(mut rest: &[u8]) -> impl Iterator<Item = Record<'_>> {
    std::iter::from_fn(move || {
        let stream = u32::from_le_bytes(take(&mut rest)?);
        let len = u32::from_le_bytes(take(&mut rest)?);
        let bytes = rest.split_off(..len as usize)?;
        Some(Record { stream, bytes })
    })
}

/// The size on disk of a batch with `len` bytes of records, including its header and padding.
pub(super) fn stored_bytes(len: usize) -> u64 {
    ((HEADER_BYTES + len) as u64).next_multiple_of(BLOCK_BYTES)
}

/// The header of a stored batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Header {
    /// Whether the batch replaces all earlier ones. Such a batch takes effect only once the
    /// manifest names it as the first of the journal.
    pub(super) replaces: bool,
    /// Only the sequence number is stored. The generation and the offset are covered by the seal.
    pub(super) position: Position,
    /// The sequence number of the journal's first batch when this batch was written. A manifest
    /// that begins earlier is outdated.
    pub(super) oldest: u64,
    /// The size of the records in bytes, without padding.
    pub(super) len: usize,
    /// The CRC-32 of the records.
    pub(super) checksum: u32,
}

impl Header {
    pub(super) fn encode(&self, salt: u64) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[..4].copy_from_slice(&MAGIC);
        bytes[4] = self.replaces.into();
        bytes[8..16].copy_from_slice(&self.position.sequence.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.oldest.to_le_bytes());
        bytes[24..28].copy_from_slice(&(self.len as u32).to_le_bytes());
        bytes[28..32].copy_from_slice(&self.checksum.to_le_bytes());

        // The seal also covers the salt and the batch's location, which are not stored here.
        let mut sealed = [0; 56];
        sealed[..8].copy_from_slice(&salt.to_le_bytes());
        sealed[8..16].copy_from_slice(&self.position.generation.to_le_bytes());
        sealed[16..24].copy_from_slice(&self.position.offset.to_le_bytes());
        sealed[24..].copy_from_slice(&bytes[..32]);
        bytes[32..].copy_from_slice(&crc32fast::hash(&sealed).to_le_bytes());
        bytes
    }

    /// Decodes the header at the front of `bytes`, if it was written at this position of this
    /// journal.
    pub(super) fn decode(bytes: &[u8], salt: u64, generation: u64, offset: u64) -> Option<Self> {
        let mut rest = bytes.strip_prefix(&MAGIC)?;
        let header = Self {
            replaces: take::<4>(&mut rest)? != [0; 4],
            position: Position {
                sequence: u64::from_le_bytes(take(&mut rest)?),
                generation,
                offset,
            },
            oldest: u64::from_le_bytes(take(&mut rest)?),
            len: u32::from_le_bytes(take(&mut rest)?) as usize,
            checksum: u32::from_le_bytes(take(&mut rest)?),
        };
        // Encoding the header again verifies the seal.
        let is_sound = header.len <= BATCH_BYTES_MAX && bytes.starts_with(&header.encode(salt));
        is_sound.then_some(header)
    }
}
