//! Snapshot files, which are written and read as streams, with a checksum for each block.
//!
//! A file is the line `node-io snapshot 1`, a random salt of 8 bytes, then blocks of 64 KiB. Each
//! is followed by the CRC-32 of the salt, its number and its bytes, so blocks of two snapshots
//! never mix. The last block is shorter, and may be empty, so a file that was cut off is noticed
//! wherever it ends.
//!
//! [`Writer`] and [`Reader`] take the directory with each call, so that a node can keep one between
//! the chunks of a transfer.

use std::io;

use crate::{Directory, Error, file};

/// The name of the format in the file's first line.
const KIND: &str = "snapshot";
const BLOCK_BYTES: usize = 64 << 10;
const CHECKSUM_BYTES: usize = 4;
/// The size of a whole block in the file, with its checksum.
const STORED_BYTES: usize = BLOCK_BYTES + CHECKSUM_BYTES;
/// The number of blocks that are read or written in one system call.
const BUFFER_BLOCKS: usize = 4;
/// A writer syncs after this many bytes. A sync of the journal on the same disk waits until they
/// are written.
const UNSYNCED_BYTES_MAX: u64 = 2 << 20;

/// The random bytes that distinguish one snapshot file from another.
type Salt = [u8; 8];

/// The offset of the first block in the file.
fn blocks_offset() -> u64 {
    (file::header(KIND).len() + size_of::<Salt>()) as u64
}

/// Reads the salt from the first bytes of a file. Returns `None` if they lack the header or salt.
fn salt(head: &[u8]) -> Option<Salt> {
    file::take(&mut head.strip_prefix(file::header(KIND).as_bytes())?)
}

/// The checksum of the block with this number, counted from zero.
fn checksum(salt: Salt, number: u64, block: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&salt);
    hasher.update(&number.to_le_bytes());
    hasher.update(block);
    hasher.finalize().to_le_bytes()
}

/// Whether a file exists and begins as a snapshot file does, in any version. A migration uses this
/// to tell this format from another. A missing or damaged snapshot also gives `false`, so do not
/// use it to decide whether to load one.
///
/// # Errors
///
/// The file cannot be read.
pub fn is_snapshot(directory: &mut dyn Directory, name: &str) -> Result<bool, Error> {
    file::is_kind(directory, name, KIND)
}

/// Writes a snapshot under a temporary name. After an error the file is removed, and every further
/// call fails.
#[derive(Clone, Debug)]
pub struct Writer {
    /// The name of the file until it is finished.
    temporary: String,
    /// `None` until the first write. Drawing the salt can fail, and `new` returns no error.
    salt: Option<Salt>,
    /// The bytes that are not written yet, in the format of the file.
    buffer: Vec<u8>,
    /// How many bytes at the end of `buffer` belong to the unfinished block.
    filled: usize,
    /// The number of finished blocks.
    blocks: u64,
    /// The length of the file so far.
    written: u64,
    /// The length of the file at its last sync.
    synced: u64,
    has_failed: bool,
}

impl Writer {
    /// Begins a snapshot. It overwrites any file that a crash left under the temporary name.
    pub fn new(temporary: &str) -> Self {
        Self {
            temporary: temporary.to_owned(),
            salt: None,
            buffer: file::header(KIND).into_bytes(),
            filled: 0,
            blocks: 0,
            written: 0,
            synced: 0,
            has_failed: false,
        }
    }

    /// The number of bytes that were appended so far.
    pub fn size(&self) -> u64 {
        self.blocks * BLOCK_BYTES as u64 + self.filled as u64
    }

    /// Appends bytes.
    ///
    /// # Errors
    ///
    /// The disk is full or failed.
    pub fn write(&mut self, directory: &mut dyn Directory, mut bytes: &[u8]) -> Result<(), Error> {
        self.attempt(directory, |this, directory| {
            while !bytes.is_empty() {
                let (part, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - this.filled));
                this.buffer.extend_from_slice(part);
                this.filled += part.len();
                bytes = rest;
                if this.filled == BLOCK_BYTES {
                    this.end_block();
                    if this.buffer.len() >= BUFFER_BLOCKS * STORED_BYTES {
                        this.flush(directory)?;
                    }
                }
            }
            Ok(())
        })
    }

    /// Makes the snapshot durable under its final name, atomically.
    ///
    /// # Errors
    ///
    /// The disk is full or failed.
    pub fn finish(mut self, directory: &mut dyn Directory, name: &str) -> Result<(), Error> {
        self.attempt(directory, |this, directory| {
            // Even an empty last block is written, because a short block marks the end.
            this.end_block();
            this.flush(directory)?;
            file::publish(directory, &this.temporary, name)
        })
    }

    /// The writer as an [`io::Write`].
    pub fn stream<'a>(&'a mut self, directory: &'a mut dyn Directory) -> impl io::Write + 'a {
        Stream(self, directory)
    }

    /// Runs one operation of the writer, after drawing the salt if this is the first. A failure is
    /// final, so that a snapshot with a hole is never published.
    fn attempt(
        &mut self,
        directory: &mut dyn Directory,
        work: impl FnOnce(&mut Self, &mut dyn Directory) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if self.has_failed {
            return Err(Error::Misuse("an earlier write of this snapshot failed"));
        }
        if self.salt.is_none() {
            let random = crate::random().inspect_err(|_| self.has_failed = true)?;
            let salt = self.salt.insert(random.to_le_bytes());
            self.buffer.extend_from_slice(salt);
        }

        work(self, directory).inspect_err(|_| {
            self.has_failed = true;
            // Best effort: a leftover file only wastes space.
            let _ = directory.remove(&self.temporary);
        })
    }

    /// Finishes the current block by appending its checksum.
    fn end_block(&mut self) {
        let block = &self.buffer[self.buffer.len() - self.filled..];
        let sum = checksum(self.salt.unwrap_or_default(), self.blocks, block);
        self.buffer.extend(sum);
        self.blocks += 1;
        self.filled = 0;
    }

    /// Writes the buffer to the temporary file.
    fn flush(&mut self, directory: &mut dyn Directory) -> Result<(), Error> {
        let name = self.temporary.as_str();
        // If the file was removed meanwhile, this write would create it again, with a hole. The
        // salt also shows whether another writer has taken the name.
        if self.written > 0 && salt(&file::head(directory, name)?) != self.salt {
            let rule = "the temporary file of a snapshot was removed or overwritten";
            return Err(Error::Misuse(rule));
        }

        let written = directory.write(name, self.written, &self.buffer);
        written.map_err(Error::io(name))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();

        if self.written - self.synced >= UNSYNCED_BYTES_MAX {
            directory.sync(name).map_err(Error::io(name))?;
            self.synced = self.written;
        }
        Ok(())
    }
}

/// Reads a snapshot at any offset. It returns no byte whose checksum it has not verified.
#[derive(Clone, Debug)]
pub struct Reader {
    name: String,
    salt: Salt,
    /// The size of the snapshot in bytes, without the header and the checksums.
    size: u64,
    /// Verified blocks with their checksums, from block `first` on.
    buffer: Vec<u8>,
    /// The number of the first block in `buffer`.
    first: u64,
    /// Where the next read of a [stream](Self::stream) begins.
    position: u64,
}

impl Reader {
    /// Opens a snapshot, and verifies its beginning and its end.
    ///
    /// # Errors
    ///
    /// The file is missing, cannot be read, is damaged, or has a newer format.
    pub fn open(directory: &mut dyn Directory, name: &str) -> Result<Self, Error> {
        let len = directory.len(name).map_err(Error::io(name))?;
        let len = len.ok_or_else(|| Error::damaged(name, 0, "it is missing"))?;
        let head = file::head(directory, name)?;
        file::check_header(name, KIND, &head)?;
        let salt = salt(&head).ok_or_else(|| Error::damaged(name, len, "it is cut off"))?;

        // The size follows from the length: whole blocks, and then a shorter one with its checksum.
        let stored = len.saturating_sub(blocks_offset());
        let blocks = stored / STORED_BYTES as u64;
        let last = (stored % STORED_BYTES as u64).checked_sub(CHECKSUM_BYTES as u64);
        let last = last.ok_or_else(|| Error::damaged(name, len, "it is cut off"))?;

        let mut reader = Self {
            name: name.to_owned(),
            salt,
            size: blocks * BLOCK_BYTES as u64 + last,
            buffer: Vec::new(),
            first: 0,
            position: 0,
        };
        // The checksum of the last block shows whether the file was cut off.
        reader.fill(directory, blocks)?;
        Ok(reader)
    }

    /// The name of the file.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The size of the snapshot in bytes, without checksums.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Fills `into` from an offset. Small reads in order are served from a buffer.
    ///
    /// # Errors
    ///
    /// The file cannot be read or is damaged. [`Error::Misuse`] if the range ends after the
    /// snapshot, or if another snapshot has replaced the file.
    pub fn read_at(
        &mut self,
        directory: &mut dyn Directory,
        mut offset: u64,
        mut into: &mut [u8],
    ) -> Result<(), Error> {
        let end = offset.checked_add(into.len() as u64);
        if end.is_none_or(|end| end > self.size) {
            return Err(Error::Misuse("the read ends after the snapshot"));
        }

        while !into.is_empty() {
            let number = offset / BLOCK_BYTES as u64;
            let buffered = self.buffer.len().div_ceil(STORED_BYTES) as u64;
            if !(self.first..self.first + buffered).contains(&number) {
                let filled = self.fill(directory, number);
                filled.map_err(|error| self.explain(directory, error))?;
            }

            let within = (offset % BLOCK_BYTES as u64) as usize;
            let start = (number - self.first) as usize * STORED_BYTES + within;
            let (part, rest) = into.split_at_mut(into.len().min(BLOCK_BYTES - within));
            part.copy_from_slice(&self.buffer[start..start + part.len()]);
            offset += part.len() as u64;
            into = rest;
        }
        Ok(())
    }

    /// The reader as an [`io::Read`]. The first stream begins at offset zero, and each later one
    /// continues where the previous one stopped.
    pub fn stream<'a>(&'a mut self, directory: &'a mut dyn Directory) -> impl io::Read + 'a {
        Stream(self, directory)
    }

    /// Corrects the error of a read if another snapshot has replaced the file since it was opened.
    /// The checksums then fail although nothing is damaged.
    fn explain(&self, directory: &mut dyn Directory, error: Error) -> Error {
        match Self::open(directory, &self.name) {
            Ok(other) if other.salt != self.salt => {
                Error::Misuse("the snapshot was replaced while it was being read")
            }
            Ok(_) | Err(_) => error,
        }
    }

    /// Reads and verifies up to `BUFFER_BLOCKS` blocks, from block `first` on.
    fn fill(&mut self, directory: &mut dyn Directory, first: u64) -> Result<(), Error> {
        // The count includes the short last block, which may be empty.
        let blocks = self.size / BLOCK_BYTES as u64 + 1;
        let skipped = first * STORED_BYTES as u64;
        let left = self.size + blocks * CHECKSUM_BYTES as u64 - skipped;

        // The buffer is put back only after its checksums are verified.
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.resize(left.min((BUFFER_BLOCKS * STORED_BYTES) as u64) as usize, 0);
        let read = directory.read(&self.name, blocks_offset() + skipped, &mut buffer);
        read.map_err(Error::io(&self.name))?;

        for (number, stored) in (first..).zip(buffer.chunks(STORED_BYTES)) {
            let parts = stored.split_last_chunk();
            if parts.is_none_or(|(block, sum)| *sum != checksum(self.salt, number, block)) {
                let offset = blocks_offset() + number * STORED_BYTES as u64;
                return Err(Error::damaged(&self.name, offset, "a checksum is wrong"));
            }
        }

        self.buffer = buffer;
        self.first = first;
        Ok(())
    }
}

/// A `Writer` or a `Reader` together with its directory, for the traits of `std::io`.
struct Stream<'a, T>(&'a mut T, &'a mut dyn Directory);

impl io::Write for Stream<'_, Writer> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(self.1, bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl io::Read for Stream<'_, Reader> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Self(reader, directory) = self;
        let len = (reader.size - reader.position).min(into.len() as u64) as usize;
        reader.read_at(*directory, reader.position, &mut into[..len])?;
        reader.position += len as u64;
        Ok(len)
    }
}
