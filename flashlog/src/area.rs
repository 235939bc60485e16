//! A third of the flash: a number, then records.

use crc::{CRC_32_ISO_HDLC, Crc};
use embedded_storage::nor_flash::NorFlash;

/// All fields are so many bytes, a multiple of every size of a word, to read or to program.
pub(crate) const FIELD: usize = 8;
/// The number of an area, twice.
pub(crate) const HEADER_BYTES: usize = 2 * FIELD;
/// Before a record its length; behind it its checksum, and the mark.
pub(crate) const RECORD_BYTES: usize = 3 * FIELD;

const MARK: [u8; FIELD] = *b"is whole";
const BLANK: [u8; FIELD] = [0xff; FIELD];
const CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);
/// Bytes that are read or programmed at a time.
const CHUNK: usize = 64;

/// What stands at a place.
pub(crate) enum Found {
    /// A record of so many bytes, in the buffer.
    Whole(usize),
    /// Nothing, or what a power cut left.
    End,
    /// It was whole once.
    Damaged,
    /// The buffer is too short for it.
    TooLong(usize),
}

/// An area, as bytes of the flash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Area {
    pub(crate) start: u32,
    pub(crate) len: usize,
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "offsets and lengths lie within the flash, whose addresses have 32 bits"
)]
impl Area {
    /// Its number, if either copy can be read.
    pub(crate) fn number<F: NorFlash>(self, flash: &mut F) -> Result<Option<u32>, F::Error> {
        for copy in 0..2 {
            let field = self.field(flash, copy * FIELD)?;
            if let Some(number) = single(field) {
                return Ok(Some(number));
            }
        }
        Ok(None)
    }

    /// Whether it reads as it should after it was erased.
    pub(crate) fn looks_erased<F: NorFlash>(self, flash: &mut F) -> Result<bool, F::Error> {
        Ok(self.field(flash, 0)? == BLANK)
    }

    /// Puts it in office.
    pub(crate) fn write_number<F: NorFlash>(
        self,
        flash: &mut F,
        number: u32,
    ) -> Result<(), F::Error> {
        self.write(flash, 0, &twice(number))?;
        self.write(flash, FIELD, &twice(number))
    }

    pub(crate) fn erase<F: NorFlash>(self, flash: &mut F) -> Result<(), F::Error> {
        flash.erase(self.start, self.start + self.len as u32)
    }

    /// Programs a record of these parts at `place`, where there is room.
    pub(crate) fn push<F: NorFlash>(
        self,
        flash: &mut F,
        place: usize,
        parts: &[&[u8]],
    ) -> Result<usize, F::Error> {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        self.write(flash, place, &twice(len as u32))?;
        let (mut digest, mut end) = (CRC.digest(), place + FIELD);
        let (mut chunk, mut filled) = ([0xff; CHUNK], 0);
        for part in parts {
            digest.update(part);
            for byte in *part {
                if let Some(place) = chunk.get_mut(filled) {
                    *place = *byte;
                }
                filled += 1;
                if filled == CHUNK {
                    self.write(flash, end, &chunk)?;
                    (chunk, filled) = ([0xff; CHUNK], 0);
                    end += CHUNK;
                }
            }
        }
        let rest = filled.next_multiple_of(FIELD);
        if let Some(rest) = chunk.get(..rest).filter(|rest| !rest.is_empty()) {
            self.write(flash, end, rest)?;
        }
        end += rest;
        self.write(flash, end, &twice(digest.finalize()))?;
        self.write(flash, end + FIELD, &MARK)?;
        Ok(end + 2 * FIELD)
    }

    /// Reads the record at `place` into `buffer`.
    pub(crate) fn find<F: NorFlash>(
        self,
        flash: &mut F,
        place: usize,
        buffer: &mut [u8],
    ) -> Result<Found, F::Error> {
        if place + RECORD_BYTES > self.len {
            return Ok(Found::End);
        }
        let Some(len) = single(self.field(flash, place)?) else {
            // The length is programmed first: where something follows, it was whole.
            let is_last = self.is_blank(flash, place + FIELD)?;
            return Ok(if is_last { Found::End } else { Found::Damaged });
        };
        let len = len as usize;
        // First of all: a length that is damaged may be too long to reckon with.
        if len > self.len {
            return Ok(Found::Damaged);
        }
        let end = place + FIELD + len.next_multiple_of(FIELD);
        if end + 2 * FIELD > self.len {
            return Ok(Found::Damaged);
        }
        let Some(record) = buffer.get_mut(..len) else {
            return Ok(Found::TooLong(len));
        };
        self.read(flash, place + FIELD, record)?;
        if self.field(flash, end)? == twice(CRC.checksum(record)) {
            return Ok(Found::Whole(len));
        }
        let is_torn = self.field(flash, end + FIELD)? == BLANK;
        Ok(if is_torn { Found::End } else { Found::Damaged })
    }

    fn is_blank<F: NorFlash>(self, flash: &mut F, from: usize) -> Result<bool, F::Error> {
        let mut chunk = [0; CHUNK];
        let mut place = from;
        while place < self.len {
            let len = CHUNK.min(self.len - place);
            let Some(chunk) = chunk.get_mut(..len) else {
                break;
            };
            flash.read(self.start + place as u32, chunk)?;
            if chunk.iter().any(|byte| *byte != 0xff) {
                return Ok(false);
            }
            place += len;
        }
        Ok(true)
    }

    /// Reads whole words, and of the last one what there is room for: something always follows a record.
    fn read<F: NorFlash>(
        self,
        flash: &mut F,
        place: usize,
        bytes: &mut [u8],
    ) -> Result<(), F::Error> {
        let whole = bytes.len() - bytes.len() % F::READ_SIZE;
        let Some((words, rest)) = bytes.split_at_mut_checked(whole) else {
            return Ok(());
        };
        flash.read(self.start + place as u32, words)?;
        if !rest.is_empty() {
            let last = self.field(flash, place + whole)?;
            rest.iter_mut().zip(last).for_each(|(to, from)| *to = from);
        }
        Ok(())
    }

    fn field<F: NorFlash>(self, flash: &mut F, place: usize) -> Result<[u8; FIELD], F::Error> {
        let mut field = BLANK;
        flash.read(self.start + place as u32, &mut field)?;
        Ok(field)
    }

    fn write<F: NorFlash>(self, flash: &mut F, place: usize, bytes: &[u8]) -> Result<(), F::Error> {
        flash.write(self.start + place as u32, bytes)
    }
}

/// A number and its complement: no other word that decays or hangs between looks like one.
fn twice(number: u32) -> [u8; FIELD] {
    let field = u64::from(number) | u64::from(!number) << 32;
    field.to_le_bytes()
}

fn single(field: [u8; FIELD]) -> Option<u32> {
    let [a, b, c, d, ..] = field;
    let number = u32::from_le_bytes([a, b, c, d]);
    (field == twice(number)).then_some(number)
}
