//! The write-ahead journal: batches of records in segment files, with one write and one sync each.
//!
//! Segments are zeroed ahead of time and recycled, so a sync changes no metadata, and a full disk
//! shows before a batch is written. A batch begins on a block of its own, so a torn write cannot
//! harm an acknowledged one. The price is that each batch takes at least [`BLOCK_BYTES`]: decide
//! when to compact by [`Journal::bytes`], not by the size of the records.
//!
//! The file `journal` is the *manifest*, which records where the journal begins and how far it is
//! known to be durable. The file `reserve` holds space that can be released on a full disk.
//!
//! # What recovery promises
//!
//! [`Journal::open`] returns every acknowledged record, or fails with [`Error::Damaged`] and
//! changes nothing.
//!
//! There is one exception. After a crash, damage to the very end of the journal looks like a write
//! that the crash has torn, and a node cannot tell the two apart by itself. So recovery drops an
//! unreadable end, logs that, and says so in [`Recovery`]. One bad block costs at most the last
//! batch. Peers that have seen the batch can notice its loss. After [`Journal::close`], or the next
//! start, the exception no longer covers that batch.
//!
//! An older copy of the whole directory is a valid journal, and only peers can notice it. After a
//! crash, the same holds for an older copy of the newest segment, and for a manifest from before a
//! drop or a replacement that no batch has followed.
//!
//! ```
//! use node_io::journal::{Batch, Options};
//! use node_io::{Folder, Journal};
//!
//! let path = tempfile::tempdir()?;
//! let (mut journal, _) = Journal::open(Folder::open(path.path())?, Options::new(), |_, _| {})?;
//! let mut batch = Batch::new();
//! batch.push(0, &[b"hello"]);
//! let position = journal.append(&mut batch)?;
//! assert_eq!(journal.read(position)?.records().next().unwrap().bytes, b"hello");
//! journal.close()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod batch;
mod manifest;
mod options;
mod read;
mod recovery;
mod segments;
mod spares;

use crate::{Directory, Error, Folder, file};
pub use batch::{BATCH_BYTES_MAX, Batch, Record};
use batch::{HEADER_BYTES, Header};
use manifest::{DRAFT, FILE, Manifest};
pub use options::Options;
pub use recovery::Recovery;

/// The assumed unit in which a disk writes, tears and loses data.
pub const BLOCK_BYTES: u64 = 4096;
/// Segments grow with the journal from this size, so that a small journal starts quickly.
const SEGMENT_BYTES_MIN: u64 = 64 << 10;

/// The position of a batch, valid until a restart. Later batches have greater positions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Position {
    /// The batch's number. Batches are numbered without gaps.
    sequence: u64,
    /// The number of the segment that holds it.
    generation: u64,
    /// The byte offset in that segment.
    offset: u64,
}

/// A journal in a directory. Its files are `journal`, `segment-*`, `segment.*` and `reserve`.
///
/// A clone can [read](Self::read) all batches, including later ones. Only one clone may write.
#[derive(Clone, Debug)]
pub struct Journal<D = Folder> {
    directory: D,
    options: Options,
    state: State,
    manifest: Manifest,
    /// The lengths of the segments, from the first on.
    segments: Vec<u64>,
    /// The position of the next batch.
    end: Position,
    /// The file name of the segment that `end` is in.
    name: String,
    /// The `oldest` field in the header of the newest batch: the journal's first batch at that
    /// time. `None` if the newest batch is a replacement, which only the manifest records.
    recorded_oldest: Option<u64>,
    /// Whether `look_ahead` has already tried to request the segment after the current one.
    has_looked_ahead: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Closed,
    /// It is being created, and has no manifest yet.
    Draft,
    Open,
    Failed,
}

/// The position of a new journal's first batch. The first block of a segment stays empty.
const START: Position = Position {
    sequence: 0,
    generation: 1,
    offset: BLOCK_BYTES,
};

impl<D: Directory> Journal<D> {
    /// Opens the journal in a directory, or creates an empty one, and passes each record to `each`.
    /// In a directory that had a journal, [`Recovery::Created`] means that all its files were lost.
    ///
    /// # Errors
    ///
    /// As [`recover`](Self::recover).
    pub fn open(
        directory: D,
        options: Options,
        each: impl FnMut(Position, Record<'_>),
    ) -> Result<(Self, Recovery), Error> {
        let mut journal = Self::new(directory, options);
        if journal.exists()? || journal.has(FILE)? {
            return journal.recover(each).map(|found| (journal, found));
        }
        journal.create(|_| Ok::<(), Error>(()))?;
        Ok((journal, Recovery::Created))
    }

    /// A closed journal, for a caller that chooses between [`create`](Self::create) and
    /// [`recover`](Self::recover) by itself.
    pub const fn new(directory: D, options: Options) -> Self {
        Self {
            directory,
            options,
            state: State::Closed,
            manifest: Manifest {
                revision: 0,
                salt: 0,
                first: START,
                last: (0, 0),
                durable: 0,
                is_closed: false,
                unsure_copy: 1,
            },
            segments: Vec::new(),
            end: START,
            name: String::new(),
            recorded_oldest: Some(0),
            has_looked_ahead: false,
        }
    }

    /// The directory, for the node's other files.
    pub const fn directory(&mut self) -> &mut D {
        &mut self.directory
    }

    /// Whether a journal was created in the directory, even if it is damaged now.
    ///
    /// # Errors
    ///
    /// The directory cannot be read.
    pub fn exists(&mut self) -> Result<bool, Error> {
        let has_segments = !segments::generations(&mut self.directory)?.is_empty();
        let has_files = has_segments || self.has(segments::RESERVE)?;
        // Segments prove that a journal has existed, unless a draft marks them as incomplete.
        Ok((has_files && !self.has(DRAFT)?) || file::is_kind(&mut self.directory, FILE, FILE)?)
    }

    /// Creates the journal with the batches that `fill` appends, and leaves it open.
    ///
    /// This is atomic, which makes it the way to migrate: after a power cut or an error, the
    /// journal [exists](Self::exists) with all those batches or not at all. A file `journal` of
    /// another format is replaced in the same step.
    ///
    /// # Errors
    ///
    /// A journal exists, the disk is full or failed, or `fill` failed.
    pub fn create<E: From<Error>>(
        &mut self,
        fill: impl FnOnce(&mut Self) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.exists()? {
            return Err(Error::Misuse("the directory already has a journal").into());
        }
        let filled = self.begin_draft().map_err(E::from);
        let filled = filled.and_then(|()| fill(self));
        let created = filled.and_then(|()| self.publish_draft().map_err(E::from));
        if created.is_err() {
            self.state = State::Closed;
            // The draft's segments would keep a full disk full.
            if matches!(self.exists(), Ok(false)) {
                segments::release_spares(&mut self.directory, u64::MAX);
            }
        }
        created
    }

    /// Opens an existing journal, and passes each record to `each`, the oldest first. If this
    /// fails, discard those records. It needs no free space, unless it has to finish an
    /// interrupted [`create`](Self::create).
    ///
    /// # Errors
    ///
    /// The journal is missing, damaged or of a newer format, or the disk failed.
    pub fn recover(
        &mut self,
        mut each: impl FnMut(Position, Record<'_>),
    ) -> Result<Recovery, Error> {
        self.state = State::Closed;
        self.manifest = Manifest::load(&mut self.directory)?;
        let scan = recovery::scan(&mut self.directory, &self.manifest, &mut each)?;
        let outcome = scan.report(&self.manifest);
        let oldest = |last: Header| (!last.replaces).then_some(last.oldest);
        self.recorded_oldest = scan.last.map_or(Some(0), oldest);
        self.segments = scan.segments;
        self.end = scan.end;
        self.name = segments::name(self.end.generation);

        // The scan has found no damage, so from here on files may be changed.
        if self.manifest.revision == 0 {
            // Creation was interrupted, perhaps by a failed sync. Only a new rename repairs that.
            self.manifest.publish(&mut self.directory)?;
        }
        // File names that a killed process created may exist only in the page cache.
        self.directory.sync_names().map_err(Error::io(FILE))?;
        scan.torn.iter().try_for_each(|torn| self.erase(*torn))?;
        segments::remove_next(&mut self.directory);
        self.manifest.is_closed = false;
        self.has_looked_ahead = false;
        self.state = State::Open;

        // Unless the manifest covers the last batch, it may exist only in the page cache.
        let durable = self.manifest.durable;
        let unsure = scan.last.filter(|last| last.position.sequence >= durable);
        let repeated = unsure.map_or(Ok(()), |last| self.repeat(last));
        repeated.inspect_err(|_| self.state = State::Failed)?;
        self.store_manifest()?;
        self.tidy();
        Ok(outcome)
    }

    /// Makes a batch durable, and empties it. After an error the batch keeps its records.
    ///
    /// # Errors
    ///
    /// After [`Error::Failed`] the batch may or may not be there at the next start. After any other
    /// error, such as [`Error::Full`], it is not stored, and the journal can still be used.
    pub fn append(&mut self, batch: &mut Batch) -> Result<Position, Error> {
        let position = self.write(batch, Effect::Extend)?;
        batch.clear();
        Ok(position)
    }

    /// Replaces all records of all streams with a batch, atomically, and empties the batch.
    ///
    /// # Errors
    ///
    /// As [`append`](Self::append).
    pub fn replace(&mut self, batch: &mut Batch) -> Result<Position, Error> {
        let position = self.write(batch, Effect::Replace)?;
        self.begin_at(position)?;
        batch.clear();
        Ok(position)
    }

    /// Drops all batches before the one at `position`, atomically. Whole segments become free.
    ///
    /// # Errors
    ///
    /// The disk failed, or the position is not one of this journal.
    pub fn drop_before(&mut self, position: Position) -> Result<(), Error> {
        self.check_open()?;
        if position.sequence <= self.manifest.first.sequence {
            return Ok(());
        }
        if position.sequence >= self.end.sequence {
            return Err(Error::Misuse("the position is not one of this journal"));
        }
        // Verify the batch first: once the earlier batches are gone, nothing can replace it.
        self.read(position)?;
        self.begin_at(position)
    }

    /// The bytes on disk from the oldest batch to the newest, which is what a start has to read.
    pub fn bytes(&self) -> u64 {
        let full: u64 = self.segments.iter().rev().skip(1).sum();
        (full + self.end.offset).saturating_sub(self.manifest.first.offset)
    }

    /// Removes the reserve and the spare segments, so that a node on a full disk can write a
    /// snapshot or deletions. Returns whether there was a reserve. It is restored when batches are
    /// dropped and at each start, if there is room.
    pub fn release_space(&mut self) -> bool {
        // After a failure, the manifest on disk may still need segments that look like spares.
        let first = if self.check_open().is_ok() {
            self.manifest.first.generation
        } else {
            0
        };
        segments::release_spares(&mut self.directory, first);
        segments::release_reserve(&mut self.directory)
    }

    /// Records that the journal is complete, so that damage to its last batch is noticed too.
    /// Dropping a journal without this call is as safe as a crash.
    ///
    /// # Errors
    ///
    /// The journal is not open, or the disk failed.
    pub fn close(&mut self) -> Result<(), Error> {
        if self.state == State::Draft {
            return Err(Error::Misuse("the journal is still being created"));
        }
        self.check_open()?;
        // Without a batch after the last drop or replacement, an older manifest could undo that.
        if self.recorded_oldest < Some(self.manifest.first.sequence) {
            match self.append(&mut Batch::new()) {
                Err(error) if !error.is_full() => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        segments::remove_next(&mut self.directory);
        self.manifest.is_closed = true;
        self.store_manifest()?;
        self.state = State::Closed;
        Ok(())
    }

    fn has(&mut self, name: &str) -> Result<bool, Error> {
        let len = self.directory.len(name).map_err(Error::io(name))?;
        Ok(len.is_some())
    }

    fn check_open(&self) -> Result<(), Error> {
        match self.state {
            State::Draft | State::Open => Ok(()),
            State::Closed => Err(Error::Misuse("the journal is not open")),
            State::Failed => Err(Error::Failed(None)),
        }
    }

    /// Refuses all further writes, because the contents of the disk are unknown now.
    fn fail(&mut self, source: std::io::Error) -> Error {
        self.state = State::Failed;
        Error::Failed(Some(source))
    }

    /// Begins to create the journal. The draft of the manifest is durable before any segment, and
    /// marks the segments as incomplete.
    fn begin_draft(&mut self) -> Result<(), Error> {
        self.manifest.salt = crate::random()?;
        self.manifest.first = START;
        self.segments = Vec::new();
        self.end = START;
        self.recorded_oldest = Some(0);
        self.manifest.revision = 0;
        self.manifest.is_closed = false;

        // An interrupted creation may have left segments.
        for generation in segments::generations(&mut self.directory)? {
            segments::remove(&mut self.directory, generation)?;
        }
        file::replace(&mut self.directory, DRAFT, &[])?;
        self.state = State::Draft;
        self.add_segment(START.generation, BLOCK_BYTES)
    }

    fn publish_draft(&mut self) -> Result<(), Error> {
        self.store_manifest()?;
        self.manifest.publish(&mut self.directory)?;
        self.state = State::Open;
        // This raises the revision above zero, which records that the file's name is durable.
        self.store_manifest()?;
        self.tidy();
        Ok(())
    }

    /// Records the current end in the manifest, and writes the manifest unless it is a draft.
    fn store_manifest(&mut self) -> Result<(), Error> {
        self.check_open()?;
        let len = self.segments.last().copied().unwrap_or(0);
        self.manifest.last = (self.end.generation, len);
        self.manifest.durable = self.end.sequence;
        if self.state == State::Draft {
            return Ok(());
        }
        let updated = self.manifest.update(&mut self.directory);
        updated.map_err(|source| self.fail(source))
    }

    /// Prepares the segment `generation` with room for `bytes`, and moves the end there.
    fn add_segment(&mut self, generation: u64, bytes: u64) -> Result<(), Error> {
        let sizes = (BLOCK_BYTES + bytes, self.segment_bytes_after(self.bytes()));
        let generations = (self.manifest.first.generation, generation);
        // After an error the segment may exist. The manifest does not know it, so it is not used.
        let len = segments::prepare(&mut self.directory, generations, sizes)?;
        self.segments.push(len);
        self.has_looked_ahead = false;
        self.end.generation = generation;
        self.end.offset = BLOCK_BYTES;
        self.name = segments::name(generation);
        self.store_manifest()
    }

    /// Writes a batch at the end of the journal, in a new segment if it does not fit.
    fn write(&mut self, batch: &mut Batch, effect: Effect) -> Result<Position, Error> {
        self.check_open()?;
        if batch.len() > BATCH_BYTES_MAX {
            return Err(Error::Misuse("a batch has at most 1 GiB"));
        }
        let bytes = batch::stored_bytes(batch.len());
        if self.end.offset + bytes > self.segments.last().copied().unwrap_or(0) {
            self.add_segment(self.end.generation + 1, bytes)?;
        }

        let position = self.end;
        self.write_at(position, batch, effect)?;
        self.recorded_oldest = (effect == Effect::Extend).then_some(self.manifest.first.sequence);
        self.end.sequence += 1;
        self.end.offset += bytes;
        self.look_ahead();
        Ok(position)
    }

    /// Fills in the batch's header, writes the batch at `position` in the file `name`, and syncs.
    fn write_at(
        &mut self,
        position: Position,
        batch: &mut Batch,
        effect: Effect,
    ) -> Result<(), Error> {
        let header = Header {
            replaces: effect == Effect::Replace,
            position,
            oldest: self.manifest.first.sequence,
            len: batch.len(),
            checksum: crc32fast::hash(&batch.bytes[HEADER_BYTES..]),
        };
        batch.bytes[..HEADER_BYTES].copy_from_slice(&header.encode(self.manifest.salt));
        // Pad to whole blocks, or the kernel would first read the rest of the last one.
        let padded = batch::stored_bytes(header.len) as usize;
        batch.bytes.resize(padded, 0);
        let written = self
            .directory
            .write(&self.name, position.offset, &batch.bytes);
        batch.bytes.truncate(HEADER_BYTES + header.len);
        let synced = written.and_then(|()| self.directory.sync(&self.name));
        synced.map_err(|source| self.fail(source))
    }

    /// Zeroes the first block of a torn batch, so that no later start reports or revives it.
    fn erase(&mut self, torn: Position) -> Result<(), Error> {
        let name = segments::name(torn.generation);
        let zeros = [0; BLOCK_BYTES as usize];
        let written = self.directory.write(&name, torn.offset, &zeros);
        let synced = written.and_then(|()| self.directory.sync(&name));
        synced.map_err(|source| self.fail(source))
    }

    /// Makes the last batch durable by appending a copy of it, under the same number.
    ///
    /// A sync would not do: after a failed sync, Linux shows data that it will never write. A copy
    /// leaves the original whole, which may have been acknowledged. Only a full disk forces a write
    /// in place. If a power cut tears that write, the batch is lost as the last one after a crash.
    fn repeat(&mut self, last: Header) -> Result<(), Error> {
        let mut batch = self.read(last.position)?;
        self.end.sequence -= 1; // The copy reuses the original's number.
        match self.append(&mut batch) {
            Err(error) if error.is_full() => {
                self.name = segments::name(last.position.generation);
                self.write_at(last.position, &mut batch, Effect::Extend)?;
                self.name = segments::name(self.end.generation);
                self.end.sequence += 1;
                Ok(())
            }
            appended => appended.map(drop),
        }
    }

    /// Makes the batch at `position` the first one. The segments before its own become spares.
    fn begin_at(&mut self, position: Position) -> Result<(), Error> {
        let dropped = position.generation - self.manifest.first.generation;
        self.segments.drain(..dropped as usize);
        self.manifest.first = position;
        self.store_manifest()?;
        self.tidy();
        Ok(())
    }
}

/// Whether a batch follows the earlier ones, or replaces them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Extend,
    Replace,
}
