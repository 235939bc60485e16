//! Chunk ids, and the format of the file that holds one copy of a chunk. A *chunk* is an immutable
//! run of up to 8 MiB of an object's bytes. This module does no I/O; `server::disk` does.
//!
//! A file consists of a *label*, a CRC-32 for each block of 64 KiB, and the data. The metadata
//! keeps the CRC of the blocks' CRCs, so one block can be verified against the metadata without
//! reading the others.
//!
//! The label has the format tag (8 bytes), the cluster id (8), the chunk id (16), the chunk's
//! length (4), and the CRC-32 of those fields (4). Numbers are little-endian.

use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::{Error, Result};

pub const CHUNK_BYTES_MAX: usize = 8 << 20;
/// The unit of checksumming, and so the least that a read fetches from the disk.
pub const BLOCK_BYTES: usize = 64 << 10;
pub const LABEL_BYTES: usize = 40;
const FORMAT: &[u8; 8] = b"chunk 1\n";

pub type ServerId = u64;
/// The id of a write session, the lease under which a server stores files (see
/// [`crate::metadata`]). Later sessions have higher ids.
pub type SessionId = u64;

/// The write session in which a chunk was first written, and its number in that session.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ChunkId(pub SessionId, pub u64);

impl ChunkId {
    /// Encodes the session and then the number, both little-endian.
    pub fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.1) << 64 | u128::from(self.0)).to_le_bytes()
    }
}

/// The name of a file: its chunk, and the write session in which this copy was written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct FileId(pub ChunkId, pub SessionId);

impl FileId {
    /// Parses a file name, which is `SESSION-NUMBER.COPY_SESSION` in hex. Only the exact spelling
    /// that `Display` writes is accepted.
    pub fn parse(name: &str) -> Option<Self> {
        let mut numbers = name.split(['-', '.']);
        let mut next = || u64::from_str_radix(numbers.next()?, 16).ok();
        Some(Self(ChunkId(next()?, next()?), next()?)).filter(|parsed| parsed.to_string() == name)
    }
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}.{:x}", self.0.0, self.0.1, self.1)
    }
}

/// A file's id, with the length and checksum that its data must have.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct File {
    pub id: FileId,
    pub len: u32,
    /// The CRC of the blocks' CRCs, as [`crc()`] computes it.
    pub crc: u32,
}

/// The CRC-32 of each block of `data`, as a file stores them.
fn block_crcs(data: &[u8]) -> Vec<u8> {
    let crcs = data.chunks(BLOCK_BYTES).map(crc32fast::hash);
    crcs.flat_map(u32::to_le_bytes).collect()
}

/// Computes the checksum that the metadata keeps for a chunk: the CRC-32 of its blocks' CRCs.
pub fn crc(data: &[u8]) -> u32 {
    crc32fast::hash(&block_crcs(data))
}

/// Returns whether `label` is intact, and belongs to another cluster or format. Such a file is
/// never deleted.
pub fn is_foreign(label: &[u8; LABEL_BYTES], cluster: u64) -> bool {
    let (fields, crc) = label.split_at(LABEL_BYTES - 4);
    let own = [*FORMAT, cluster.to_le_bytes()];
    crc == crc32fast::hash(fields).to_le_bytes() && !fields.starts_with(own.as_flattened())
}

impl File {
    /// The first `LABEL_BYTES` bytes of the file.
    fn label(&self, cluster: u64) -> Vec<u8> {
        let id = self.id.0.to_bytes();
        let len = self.len.to_le_bytes();
        let mut label = [&FORMAT[..], &cluster.to_le_bytes(), &id, &len].concat();
        label.extend(crc32fast::hash(&label).to_le_bytes());
        label
    }

    /// Returns the label and block CRCs that precede `data` in the file. Fails with `Damaged` if
    /// `data` does not have this file's length and checksum.
    pub fn head(&self, cluster: u64, data: &[u8]) -> Result<Vec<u8>> {
        let crcs = block_crcs(data);
        if data.len() == self.len as usize && crc32fast::hash(&crcs) == self.crc {
            Ok([self.label(cluster), crcs].concat())
        } else {
            Err(Error::Damaged)
        }
    }

    /// Reads a range of the chunk's data, and fails with `Damaged` unless every block that it
    /// touches has the right checksum. The callback `read` returns a byte range of the file.
    pub fn read(
        &self,
        cluster: u64,
        range: Range<usize>,
        mut read: impl FnMut(Range<usize>) -> Result<Vec<u8>>,
    ) -> Result<bytes::Bytes> {
        let len = self.len as usize;
        if range.is_empty() || range.end > len || len > CHUNK_BYTES_MAX {
            return Err(Error::Refused("the range is outside the chunk".into()));
        }

        // The block CRCs count only if the label is right and they match the metadata's CRC.
        let head = read(0..LABEL_BYTES + 4 * len.div_ceil(BLOCK_BYTES))?;
        let crcs = head.strip_prefix(&self.label(cluster)[..]);
        let crcs = crcs.filter(|crcs| crc32fast::hash(crcs) == self.crc);

        // Only whole blocks can be verified, so widen the range to block boundaries.
        let first_block = range.start / BLOCK_BYTES;
        let end_block = range.end.div_ceil(BLOCK_BYTES);
        let crcs = crcs.and_then(|crcs| crcs.get(4 * first_block..4 * end_block));
        let start = first_block * BLOCK_BYTES;
        let end = len.min(end_block * BLOCK_BYTES);

        let data = read(head.len() + start..head.len() + end)?;
        if data.len() == end - start && crcs == Some(&block_crcs(&data)) {
            Ok(bytes::Bytes::from(data).slice(range.start - start..range.end - start))
        } else {
            Err(Error::Damaged)
        }
    }
}
