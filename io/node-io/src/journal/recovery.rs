//! Reading a journal, and telling a torn write from damage. Nothing here changes a file.
//!
//! `Journal::recover` calls `scan` with the manifest, the file that records the first batch and the
//! newest segment. Segment files are numbered by their *generation*, and batches by their
//! *sequence* number.
//!
//! A block that does not begin a valid batch proves nothing by itself: it may be unused, torn or
//! damaged. So the scan goes on to the end of the last segment. Batches are numbered without gaps,
//! and one is written only when all before it are durable. The journal is therefore damaged if a
//! number is missing before a later header, or before the number that the manifest calls durable.

use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use super::batch::{self, Batch, HEADER_BYTES, Header, Record};
use super::manifest::{self, Manifest};
use super::{BLOCK_BYTES, Position, segments};
use crate::sorted::SortedSet;
use crate::{Directory, Error};

/// The size of a scan's reads: small enough to stay in the CPU's cache until it is checksummed.
const READ_BYTES: u64 = 256 << 10;

/// The state in which recovery found the journal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Recovery {
    /// There was no journal, so an empty one was created.
    Created,
    /// The journal was closed cleanly, and is complete.
    Closed,
    /// The journal was not closed, and no torn batch is visible. If the disk has damaged the first
    /// block of the last batch, that batch is gone.
    Crashed,
    /// The journal was not closed, and an incomplete last batch was dropped.
    Torn,
}

/// The result of reading all segments.
pub(super) struct Scan {
    /// The lengths of the segments, from the first on.
    pub(super) segments: Vec<u64>,
    /// The position of the next batch.
    pub(super) end: Position,
    /// The header of the last complete batch.
    pub(super) last: Option<Header>,
    /// The incomplete batches after the last complete one. There are several if an earlier recovery
    /// was interrupted while it appended its copy of the last batch.
    pub(super) torn: Vec<Position>,
}

/// A read buffer that slides over one segment at a time.
struct Window {
    /// The segment's file name, and its length.
    name: String,
    len: u64,
    /// The minimum size of a read, unless the segment ends first.
    read_bytes: u64,
    /// The part of the segment that is at the front of `bytes`.
    buffered: Range<u64>,
    bytes: Vec<u8>,
}

impl Window {
    /// Moves the window to another segment, and keeps the buffer's memory.
    fn open(&mut self, directory: &mut dyn Directory, generation: u64) -> Result<(), Error> {
        self.name = segments::name(generation);
        let len = directory.len(&self.name).map_err(Error::io(&self.name))?;
        self.len = len.ok_or_else(|| Error::damaged(&self.name, 0, "it is missing"))?;
        self.buffered = 0..0;
        if self.len >= BLOCK_BYTES && self.len.is_multiple_of(BLOCK_BYTES) {
            Ok(())
        } else {
            Err(Error::damaged(&self.name, self.len, "it is cut off"))
        }
    }

    /// A window that is not on any segment yet.
    fn new(read_bytes: u64) -> Self {
        Self {
            name: String::new(),
            len: 0,
            read_bytes,
            buffered: 0..0,
            bytes: Vec::new(),
        }
    }

    /// The `len` bytes at `offset`, or `None` if the segment ends before they do.
    fn at(
        &mut self,
        directory: &mut dyn Directory,
        offset: u64,
        len: usize,
    ) -> Result<Option<&[u8]>, Error> {
        let end = offset.saturating_add(len as u64);
        if end > self.len {
            return Ok(None);
        }

        if !self.buffered.contains(&offset) {
            self.buffered = offset..offset;
        }
        if end > self.buffered.end {
            // Move the bytes that are buffered already to the front, and read only the rest.
            let from = offset - self.buffered.start;
            let to = self.buffered.end - self.buffered.start;
            self.bytes.copy_within(from as usize..to as usize, 0);
            let wanted = self.read_bytes.max(len as u64).min(self.len - offset);
            self.bytes.resize(self.bytes.len().max(wanted as usize), 0);
            let rest = &mut self.bytes[(to - from) as usize..wanted as usize];
            let read = directory.read(&self.name, self.buffered.end, rest);
            read.map_err(Error::io(&self.name))?;
            self.buffered = offset..offset + wanted;
        }

        let from = (offset - self.buffered.start) as usize;
        Ok(Some(&self.bytes[from..][..len]))
    }

    /// The header at this offset, if a valid one was written there.
    fn header(
        &mut self,
        directory: &mut dyn Directory,
        salt: u64,
        (generation, offset): (u64, u64),
    ) -> Result<Option<Header>, Error> {
        let bytes = self.at(directory, offset, HEADER_BYTES)?;
        Ok(bytes.and_then(|bytes| Header::decode(bytes, salt, generation, offset)))
    }

    /// The encoded records of a batch, or `None` if they are cut off or fail their checksum.
    fn records(
        &mut self,
        directory: &mut dyn Directory,
        header: &Header,
    ) -> Result<Option<&[u8]>, Error> {
        let stored = batch::stored_bytes(header.len) as usize;
        let blocks = self.at(directory, header.position.offset, stored)?;
        let bytes = blocks.map(|blocks| &blocks[HEADER_BYTES..][..header.len]);
        Ok(bytes.filter(|bytes| crc32fast::hash(bytes) == header.checksum))
    }
}

fn damaged(at: Position, cause: &'static str) -> Error {
    Error::damaged(&segments::name(at.generation), at.offset, cause)
}

/// Reads the whole journal, and passes the records of each complete batch to `each`.
pub(super) fn scan(
    directory: &mut dyn Directory,
    manifest: &Manifest,
    each: &mut dyn FnMut(Position, Record<'_>),
) -> Result<Scan, Error> {
    // `last.0` is the generation of the newest segment, and `last.1` its length.
    let Manifest { first, last, .. } = *manifest;
    // Segments beyond the manifest's last one are left from failed attempts to add one. They hold
    // no batch, unless the manifest is an older copy.
    let mut unknown = segments::generations(directory)?;
    unknown.retain(|generation| *generation > last.0);

    let mut scan = Scan {
        segments: Vec::new(),
        end: first,
        last: None,
        torn: Vec::new(),
    };
    let mut window = Window::new(READ_BYTES);
    for generation in (first.generation..=last.0).chain(unknown) {
        window.open(directory, generation)?;
        let mut offset = if generation == first.generation {
            first.offset
        } else {
            BLOCK_BYTES
        };
        if window.len < offset || (generation == last.0 && window.len < last.1) {
            return Err(Error::damaged(&window.name, window.len, "it is cut off"));
        }

        // A segment that follows a gap in the generations is harmless only if it has no batch.
        let expected = first.generation + scan.segments.len() as u64;
        if generation == expected {
            scan.segments.push(window.len);
        }

        // Skip a complete batch as a whole. Anywhere else, each block may begin a batch.
        while offset < window.len {
            let header = window.header(directory, manifest.salt, (generation, offset))?;
            let mut step = BLOCK_BYTES;
            if let Some(header) = header {
                if generation != expected {
                    let name = segments::name(expected);
                    return Err(Error::damaged(&name, 0, "it is missing"));
                }
                let records = window.records(directory, &header)?;
                if scan.take(first, header, records, each)? {
                    step = batch::stored_bytes(header.len);
                }
            }
            offset += step;
        }
    }

    if scan.end.sequence < manifest.durable {
        return Err(scan.gap(last.0, "a batch that was durable is wrong or missing"));
    }

    // The manifest's newest segment has no batch yet, so the next batch goes to its start.
    if scan.end.generation < last.0 {
        scan.end.generation = last.0;
        scan.end.offset = BLOCK_BYTES;
    }

    // Forget the empty segments that the manifest does not know.
    let used = scan.end.generation - first.generation + 1;
    scan.segments.truncate(used as usize);
    Ok(scan)
}

/// Keeps a text for the rest of the process, as the cause of an [`Error::Damaged`] requires. Equal
/// texts are kept once, so repeated attempts to open a damaged journal take no further memory.
fn intern(text: String) -> &'static str {
    static TEXTS: Mutex<SortedSet<&'static str>> = Mutex::new(SortedSet::new());
    let mut texts = TEXTS.lock().unwrap_or_else(PoisonError::into_inner);
    let known = texts.iter().copied().find(|known| *known == text);
    let text = known.unwrap_or_else(|| text.leak());
    texts.insert(text);
    text
}

impl Scan {
    /// Returns the state in which the journal was found, and warns if its last batch may be gone.
    pub(super) fn report(&self, manifest: &Manifest) -> Recovery {
        let at = self.torn.first().unwrap_or(&self.end);
        let name = segments::name(at.generation);
        let offset = at.offset;
        if !self.torn.is_empty() {
            crate::log!(
                warn,
                "dropped the journal's incomplete last batch, at byte {offset} of {name}"
            );
            return Recovery::Torn;
        }
        // The flag alone could come from an older copy of the manifest, which later batches expose.
        if manifest.is_closed && self.end.sequence == manifest.durable {
            return Recovery::Closed;
        }
        crate::log!(
            warn,
            "the journal was not closed; it ends at byte {offset} of {name}, and a last batch that \
             cannot be read would be dropped"
        );
        Recovery::Crashed
    }

    /// The error for a missing batch, which is in no segment after the generation `latest`.
    ///
    /// A batch without a header may have followed its predecessor, or have begun a later segment.
    /// A torn batch may be the missing one, or an attempt that was repeated in a later segment. The
    /// error is about the first place, and its cause names the later segments.
    fn gap(&self, latest: u64, cause: &'static str) -> Error {
        let first = self.torn.first().copied().unwrap_or(self.end);
        let later = (first.generation..=latest).skip(1).map(segments::name);
        let later = Vec::from_iter(later).join(" or ");
        if later.is_empty() {
            return damaged(first, cause);
        }
        let cause = format!("{cause} (the damage may instead be at the start of {later})");
        damaged(first, intern(cause))
    }

    /// Checks a batch whose header is valid, and passes its records to `each` if it is the next
    /// batch. Returns whether it belongs to the journal.
    ///
    /// `first` is the manifest's first batch. `records` is `None` if the records are incomplete or
    /// fail their checksum.
    fn take(
        &mut self,
        first: Position,
        header: Header,
        records: Option<&[u8]>,
        each: &mut dyn FnMut(Position, Record<'_>),
    ) -> Result<bool, Error> {
        let Header { position, .. } = header;
        // The batch was written after a drop that the manifest does not know.
        if header.oldest > first.sequence {
            let cause = "it is older than the segments";
            return Err(Error::damaged(manifest::FILE, BLOCK_BYTES, cause));
        }
        if position.sequence > self.end.sequence {
            // If this batch begins its segment, the missing one is in an earlier segment.
            let is_first = position.offset == BLOCK_BYTES;
            let latest = position.generation.saturating_sub(is_first.into());
            return Err(self.gap(latest, "a batch is wrong, and later ones follow it"));
        }

        let is_next = position.sequence == self.end.sequence;
        // A replacement that the manifest does not name was interrupted, and is treated as torn.
        let is_effective = !header.replaces || position == first;
        let Some(records) = records.filter(|_| is_effective) else {
            self.torn.extend(is_next.then_some(position));
            return Ok(false);
        };

        if is_next {
            batch::records(records).for_each(|record| each(position, record));
            self.last = Some(header);
            self.torn.clear();
            self.end.sequence += 1;
        } else {
            // A sequence number repeats only in the copy that recovery makes of the last batch.
            let key = |batch: Header| (batch.position.sequence, batch.len, batch.checksum);
            if self.last.map(key) != Some(key(header)) {
                return Err(damaged(position, "two different batches have one number"));
            }
        }
        self.end.generation = position.generation;
        self.end.offset = position.offset + batch::stored_bytes(header.len);
        Ok(true)
    }
}

/// Reads the batch at a position.
pub(super) fn read(
    directory: &mut dyn Directory,
    salt: u64,
    position: Position,
) -> Result<Batch, Error> {
    let wrong = || damaged(position, "a batch that was durable is wrong or missing");
    let mut window = Window::new(BLOCK_BYTES);
    window.open(directory, position.generation)?;
    let header = window.header(directory, salt, (position.generation, position.offset))?;
    let header = header.filter(|header| header.position == position);
    let records = window.records(directory, &header.ok_or_else(wrong)?)?;
    let mut batch = Batch::new();
    batch.bytes.extend_from_slice(records.ok_or_else(wrong)?);
    Ok(batch)
}
