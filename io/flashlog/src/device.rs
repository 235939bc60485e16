//! The only module that calls the flash driver. All data passes through one small buffer.
//!
//! Every write and erase is read back. A mismatch is [`Error::Damaged`].
//!
//! The `format` module describes the terms: a *field* is eight bytes that are programmed together,
//! a *label* is the header that identifies a page, and a *segment* is the run of pages that holds
//! the records. A word is *torn* if a power cut has interrupted its write, and reading it may fail.
//!
//! `both!` generates blocking and async methods, and `wait!` stands for `.await`.

use core::marker::PhantomData;
use core::ops::Range;

use crate::Error;
use crate::format::{BLANK, CRC, Field, Labelled, Layout, Segment};
use crate::mode::both;
use crate::wear::{BadPage, BadPages};

/// The bytes of one read or write: a multiple of every supported word.
const CHUNK_BYTES: u32 = 64;
/// How often a read is tried, because a bus error can be transient.
const READ_ATTEMPTS: u32 = 3;

/// Passed to `erase` in place of a segment's number, to leave the page without a label.
pub(crate) const UNLABELLED: u32 = u32::MAX;

/// The buffer for all reads and writes. Drivers that use DMA need it in RAM and aligned to four
/// bytes.
#[derive(Debug)]
#[repr(align(4))]
struct Chunk([u8; CHUNK_BYTES as usize]);

impl Chunk {
    /// The first `bytes` bytes of the buffer.
    fn first(&mut self, bytes: u32) -> &mut [u8] {
        self.0.get_mut(..bytes as usize).unwrap_or_default()
    }

    /// Fills the chunk with the concatenation of `parts`, without its first `skip` bytes, and pads
    /// it with `0xff`.
    fn fill(&mut self, parts: &[&[u8]], mut skip: usize) {
        self.0.fill(0xff);
        let mut slots = self.0.iter_mut();
        for part in parts {
            let rest = part.get(skip..).unwrap_or_default();
            skip = skip.saturating_sub(part.len());
            for (byte, slot) in rest.iter().zip(&mut slots) {
                *slot = *byte;
            }
        }
    }
}

/// How many of the `wanted` bytes one operation can take from the start of the address range
/// `room`.
fn step(room: &Range<u32>, wanted: u32) -> u32 {
    wanted.min(room.end - room.start).min(CHUNK_BYTES)
}

/// A flash driver, and the journal's range of it.
#[derive(Debug)]
pub(crate) struct Device<F, Mode> {
    pub(crate) flash: F,
    pub(crate) layout: Layout,
    /// The page of the latest write or erase, which the caller blames if its operation fails now. A
    /// write that reads back correctly clears it.
    pub(crate) suspect: Option<BadPage>,
    chunk: Chunk,
    mode: PhantomData<Mode>,
}

impl<F, Mode> Device<F, Mode> {
    pub(crate) fn new(flash: F, layout: Layout) -> Self {
        Self {
            flash,
            layout,
            suspect: None,
            chunk: Chunk([0; CHUNK_BYTES as usize]),
            mode: PhantomData,
        }
    }
}

both!(
    impl<F> Device<F, Mode> {
        /// Reads from the start of the address range `room`: at most `wanted` bytes, and at most a
        /// chunk.
        pub(crate) async fn read(
            &mut self,
            room: Range<u32>,
            wanted: u32,
        ) -> Result<&[u8], F::Error> {
            let chunk = self.chunk.first(step(&room, wanted));
            let mut attempts = 1;
            while let Err(error) = wait!(self.flash.read(room.start, chunk)) {
                if attempts == READ_ATTEMPTS {
                    return Err(error);
                }
                attempts += 1;
            }
            Ok(&*chunk)
        }

        /// Reads a field that must be readable.
        pub(crate) async fn read_field(&mut self, address: u32) -> Result<Field, F::Error> {
            let bytes = wait!(self.read(address..address + 8, 8))?;
            Ok(bytes.first_chunk().copied().unwrap_or(BLANK))
        }

        /// Like `read`, for words that may be torn. Returns `None` if they are unreadable.
        ///
        /// Words count as unreadable only if they fail both before and after another read succeeds.
        /// A burst of bus errors cannot cause that.
        async fn probe(
            &mut self,
            room: Range<u32>,
            wanted: u32,
        ) -> Result<Option<&[u8]>, F::Error> {
            if wait!(self.read(room.clone(), wanted)).is_err() {
                // Look for any page that can be read. If there is none, the driver has failed, and
                // nothing is known about these words.
                let mut page = 0;
                while let Err(error) = wait!(self.read(self.layout.page_address(page)..u32::MAX, 8))
                {
                    page += 1;
                    if page == self.layout.pages {
                        return Err(error);
                    }
                }
                // The driver works, so a second failure is due to the words themselves.
                if wait!(self.read(room.clone(), wanted)).is_err() {
                    return Ok(None);
                }
            }
            Ok(Some(&*self.chunk.first(step(&room, wanted))))
        }

        /// Reads a field that may be torn. Returns `None` if it is unreadable.
        pub(crate) async fn probe_field(
            &mut self,
            address: u32,
        ) -> Result<Option<Field>, F::Error> {
            let bytes = wait!(self.probe(address..address + 8, 8))?;
            Ok(bytes.and_then(|bytes| bytes.first_chunk().copied()))
        }

        /// The label of a page, unless it is missing, torn or corrupt.
        pub(crate) async fn read_label(&mut self, page: u32) -> Result<Option<Labelled>, F::Error> {
            let layout = self.layout;
            let address = self.layout.page_address(page);
            let bytes = wait!(self.probe(address..address + layout.label_bytes(), CHUNK_BYTES))?;
            let label = bytes.and_then(|bytes| bytes.as_chunks().0.first_chunk());
            Ok(label.and_then(|label| layout.decode_label(*label)))
        }

        /// Whether the pages of a segment hold only `fill` from this offset on.
        pub(crate) async fn is_filled(
            &mut self,
            segment: &Segment,
            mut offset: u32,
            fill: u8,
        ) -> Result<bool, F::Error> {
            while offset < self.layout.erased_bytes(segment) {
                let room = self.layout.locate(segment, offset);
                offset += step(&room, CHUNK_BYTES);
                let bytes = wait!(self.probe(room, CHUNK_BYTES))?;
                if bytes.is_none_or(|bytes| bytes.iter().any(|byte| *byte != fill)) {
                    return Ok(false);
                }
            }
            Ok(true)
        }

        /// Writes the first `bytes` of the chunk, and reads them back. Comparing checksums saves a
        /// second buffer.
        async fn program(&mut self, address: u32, bytes: u32) -> Result<(), Error<F::Error>> {
            let page = self.layout.page_at(address);
            let chunk = self.chunk.first(bytes);
            let checksum = CRC.checksum(chunk);
            self.suspect = Some(BadPage::refusing(page));
            wait!(self.flash.write(address, chunk)).map_err(Error::Flash)?;

            let stored = wait!(self.read(address..u32::MAX, bytes)).map_err(Error::Flash)?;
            if CRC.checksum(stored) != checksum {
                // A write that had no effect may be due to a busy chip. Wrong bits are a defect.
                if stored.iter().any(|byte| *byte != 0xff) {
                    self.suspect = Some(BadPage::faulty(page));
                }
                return Err(Error::Damaged);
            }
            self.suspect = None;
            Ok(())
        }

        /// Writes a field, padded to a write word, and reads it back.
        pub(crate) async fn write_field(
            &mut self,
            address: u32,
            field: Field,
        ) -> Result<(), Error<F::Error>> {
            self.chunk.fill(&[&field], 0);
            wait!(self.program(address, self.layout.field_bytes))
        }

        /// Appends `bytes` bytes to a segment: the parts, padded with `0xff`.
        pub(crate) async fn write(
            &mut self,
            segment: &mut Segment,
            parts: &[&[u8]],
            bytes: u32,
        ) -> Result<(), Error<F::Error>> {
            let mut done = 0;
            while done < bytes {
                let room = self.layout.locate(segment, segment.end);
                let step = step(&room, bytes - done);
                self.chunk.fill(parts, done as usize);
                wait!(self.program(room.start, step))?;
                segment.end += step;
                done += step;
            }
            Ok(())
        }

        /// Appends the bytes at these offsets of `source` to `target`.
        pub(crate) async fn copy(
            &mut self,
            source: &Segment,
            mut offsets: Range<u32>,
            target: &mut Segment,
        ) -> Result<(), Error<F::Error>> {
            while !offsets.is_empty() {
                let from = self.layout.locate(source, offsets.start);
                let to = self.layout.locate(target, target.end);
                // One step must not cross a page boundary in either segment.
                let step = step(&from, step(&to, offsets.end - offsets.start));
                wait!(self.read(from, step)).map_err(Error::Flash)?;
                wait!(self.program(to.start, step))?;
                offsets.start += step;
                target.end += step;
            }
            Ok(())
        }

        /// Erases these pages in order, and labels them as unused.
        pub(crate) async fn erase_pages(
            &mut self,
            pages: Range<u32>,
        ) -> Result<(), Error<F::Error>> {
            for page in pages {
                wait!(self.erase(page, 0))?;
            }
            Ok(())
        }

        /// Erases those of `pages` that have no label and are not `bad`, and labels them as unused.
        pub(crate) async fn label_pages(
            &mut self,
            pages: Range<u32>,
            bad: &BadPages,
        ) -> Result<(), Error<F::Error>> {
            for page in pages {
                if !bad.contains(self.layout.wrap(page))
                    && wait!(self.read_label(page))
                        .map_err(Error::Flash)?
                        .is_none()
                {
                    wait!(self.erase(page, 0))?;
                }
            }
            Ok(())
        }

        /// Erases a page, and labels it with the segment `number`, where zero means unused. Even a
        /// page that looks blank is erased, because it may be only half erased.
        pub(crate) async fn erase(
            &mut self,
            page: u32,
            number: u32,
        ) -> Result<(), Error<F::Error>> {
            let address = self.layout.page_address(page);
            let page = self.layout.wrap(page);
            self.suspect = Some(BadPage::refusing(page));
            wait!(self.flash.erase(address, address + self.layout.page_bytes))
                .map_err(Error::Flash)?;

            if !wait!(self.is_filled(&Segment::raw(page, 1), 0, 0xff)).map_err(Error::Flash)? {
                // An erase that the chip has ignored leaves the label, and counts as a refusal.
                // Anything else is a defect of the page.
                if wait!(self.read_label(page))
                    .map_err(Error::Flash)?
                    .is_none()
                {
                    self.suspect = Some(BadPage::faulty(page));
                }
                return Err(Error::Damaged);
            }

            if number == UNLABELLED {
                return Ok(());
            }
            let label = self.layout.label(page, number);
            self.chunk.fill(&[label.as_flattened()], 0);
            wait!(self.program(address, self.layout.label_bytes()))
        }
    }
);
