//! The journal of releases 1 and 2, and histories that start with it.

use std::ops::Range;

use embedded_storage::nor_flash::NorFlash;
use flashlog::Error;

use super::{Call, Fault, History, Interface, Model, Records};
use crate::bytes::Bytes;
use crate::flash_chips::Tear;

const HEADER_BYTES: u32 = 16;
const MARKER: [u8; 8] = *b"is whole";

/// A number and its complement: an area's number, a length or a checksum.
pub fn field(number: u32) -> [u8; 8] {
    (u64::from(number) | u64::from(!number) << 32).to_le_bytes()
}

fn decode(stored: [u8; 8]) -> Option<u32> {
    let number = u64::from_le_bytes(stored) as u32;
    (stored == field(number)).then_some(number)
}

/// A seal of version 2.
pub fn seal(number: u32) -> [u8; 8] {
    (u64::from(number) | u64::from(!number.rotate_left(8)) << 32).to_le_bytes()
}

fn crc(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0xedb8_8320);
    let add = |crc, byte: &u8| (0..8).fold(crc ^ u32::from(*byte), shift);
    !bytes.iter().fold(!0, add)
}

fn stored_bytes(len: usize) -> u32 {
    24 + len.next_multiple_of(8) as u32
}

#[repr(align(4))]
struct Aligned([u8; 64]);

/// Makes the writes and erases of the released code, in the same order. It must be opened again
/// after an error, and treats damage as the end of the records.
pub(super) struct Journal<F> {
    flash: F,
    start: u32,
    area_bytes: u32,
    /// The number of the active area, and the offset of its next record.
    number: u32,
    end: u32,
}

impl<F: NorFlash> Journal<F> {
    pub(super) fn open(
        flash: F,
        range: Range<u32>,
        found: &mut Records,
    ) -> Result<Self, Error<F::Error>> {
        let mut journal = Self {
            flash,
            start: range.start,
            area_bytes: (range.len() / 3 / F::ERASE_SIZE * F::ERASE_SIZE) as u32,
            number: 0,
            end: 0,
        };
        for area in 1..=3 {
            let number = match journal.decode(journal.address(area))? {
                None => journal.decode(journal.address(area) + 8)?,
                number => number,
            };
            journal.number = journal.number.max(number.unwrap_or(0));
        }
        let mut at = journal.address(journal.number) + HEADER_BYTES;
        let limit = at - HEADER_BYTES + journal.area_bytes;
        while journal.number > 0
            && at + 24 <= limit
            && let Some(len) = journal.decode(at)?
        {
            let fields = (0..len).step_by(8).map(|it| journal.read(at + 8 + it));
            let mut record = fields.collect::<Result<Vec<_>, _>>()?.concat();
            record.truncate(len as usize);
            at += stored_bytes(record.len());
            if journal.decode(at - 16)? != Some(crc(&record)) {
                break;
            }
            found.push(record);
        }
        journal.rewrite(found)?;
        Ok(journal)
    }

    pub(super) fn append(&mut self, record: &[u8]) -> Result<(), Error<F::Error>> {
        if stored_bytes(record.len()) as usize > self.free() {
            return Err(Error::Full);
        }
        self.end += self.push(self.address(self.number) + self.end, record)?;
        Ok(())
    }

    pub(super) fn rewrite(&mut self, records: &Records) -> Result<(), Error<F::Error>> {
        let bytes: u32 = records.iter().map(|it| stored_bytes(it.len())).sum();
        if HEADER_BYTES + bytes > self.area_bytes {
            return Err(Error::Full);
        }
        let (area, mut end) = (self.address(self.number + 1), HEADER_BYTES);
        let erased = self.flash.erase(area, area + self.area_bytes);
        erased.map_err(Error::Flash)?;
        for record in records {
            end += self.push(area + end, record)?;
        }
        self.write(area, &field(self.number + 1))?;
        self.write(area + 8, &field(self.number + 1))?;
        (self.number, self.end) = (self.number + 1, end);
        Ok(())
    }

    pub(super) fn free(&self) -> usize {
        (self.area_bytes - self.end) as usize
    }

    fn address(&self, number: u32) -> u32 {
        self.start + (number + 2) % 3 * self.area_bytes
    }

    fn push(&mut self, at: u32, record: &[u8]) -> Result<u32, Error<F::Error>> {
        let bytes = stored_bytes(record.len());
        self.write(at, &field(record.len() as u32))?;
        for (at, chunk) in (at + 8..).step_by(64).zip(record.chunks(64)) {
            self.write(at, chunk)?;
        }
        self.write(at + bytes - 16, &field(crc(record)))?;
        self.write(at + bytes - 8, &MARKER)?;
        Ok(bytes)
    }

    fn write(&mut self, at: u32, bytes: &[u8]) -> Result<(), Error<F::Error>> {
        let mut buffer = Aligned([0xff; 64]);
        buffer.0[..bytes.len()].copy_from_slice(bytes);
        let padded = &buffer.0[..bytes.len().next_multiple_of(8)];
        self.flash.write(at, padded).map_err(Error::Flash)
    }

    fn read(&mut self, at: u32) -> Result<[u8; 8], Error<F::Error>> {
        let mut buffer = Aligned([0; 64]);
        let read = self.flash.read(at, &mut buffer.0[..8]);
        read.map_err(Error::Flash)?;
        Ok(std::array::from_fn(|index| buffer.0[index]))
    }

    fn decode(&mut self, at: u32) -> Result<Option<u32>, Error<F::Error>> {
        self.read(at).map(decode)
    }
}

/// Bytes that resemble the headers and seals of either version.
fn lookalike(bytes: &mut Bytes<'_>) -> Vec<u8> {
    // Two copies of 2 or 3 can be exactly what a new journal of another size has.
    let number = [1, 4, 5, 6, 7, 1000, (1 << 31) - 1, u32::MAX][bytes.below(8)];
    match bytes.below(6) {
        0 => field(number).to_vec(),
        1 => seal(number).to_vec(),
        2 => [field(0), field(number | 1 << 31), seal(number)].concat(),
        3 => MARKER.to_vec(),
        _ => Vec::new(),
    }
}

/// How many words and pages a call writes on a copy of the flash.
fn steps(model: &Model, history: &mut History, call: Call<'_>) -> usize {
    let interface = *history.board.interface();
    let cells = history.board.cells();
    let mut copy = model.with_image(&cells.bytes[cells.allowed.clone()], interface);
    let mut is_open = true;
    if !matches!(call, Call::Open) {
        is_open = copy.open(usize::MAX).is_ok();
    }
    copy.cells().fault = Some((usize::MAX, Tear::Untouched));
    let _ = match call {
        Call::Append(len) if is_open => copy.append(&vec![0; len], usize::MAX),
        Call::Rewrite(lens) if is_open => copy.rewrite(&[&[&vec![0; lens[0]]]], usize::MAX),
        _ => copy.open(usize::MAX).map(drop),
    };
    let left = copy.cells().fault.map_or(0, |(left, _)| left);
    usize::MAX - left
}

/// A power cut in this call, often in its first or last words. At most one cut leaves an operation
/// half done until a call succeeds.
fn cut(steps: usize, model: &Model, is_half_done: bool, bytes: &mut Bytes<'_>) -> Fault {
    let tears = Tear::all(model.kind);
    let tear = match is_half_done {
        true => tears[bytes.below(2)],
        false if bytes.one_in(3) => Tear::LooksUntouched,
        false => tears[bytes.below(tears.len())],
    };
    let (word, field_steps) = (bytes.below(4), 8 / model.write_bytes);
    let step = match bytes.below(5) {
        0 => word * field_steps,
        // A migration's seals are followed by an erase and a label for each other page.
        4 => steps.saturating_sub(1 + word + bytes.below(8) * (1 + 3 * field_steps)),
        1 => usize::from(bytes.u16()) % steps.max(1),
        _ => steps.saturating_sub(1 + word * field_steps),
    };
    Fault::Tear(step, tear)
}

fn is_left_half_done(fault: Option<Fault>) -> bool {
    matches!(fault, Some(Fault::Tear(_, tear)) if !matches!(tear, Tear::Untouched | Tear::Finished))
}

/// Whether an unstable area number and further power cuts have left no trace of the two other
/// areas. A part of a larger journal looks the same, so the migration refuses it.
fn is_ambiguous(model: &Model, history: &History) -> bool {
    let cells = history.board.cells();
    let image = &cells.bytes[cells.allowed.clone()];
    let area_bytes = image.len() / model.page_bytes / 3 * model.page_bytes;
    let read = |at: usize| decode(std::array::from_fn(|index| image[at + index]));
    let areas = [0, 1, 2].map(|area| (read(area * area_bytes), read(area * area_bytes + 16)));
    let traces = areas.iter().filter(|area| **area != (None, None));
    traces.count() == 1 && areas.iter().any(|(number, _)| *number > Some(2))
}

/// A random history of the released firmware, with power cuts and lookalike payloads. Also returns
/// whether an operation has been left half done since the last call that succeeded.
pub fn history(model: &Model, bytes: &mut Bytes<'_>) -> (History, bool) {
    let pages = 3 + bytes.below(8);
    let mut history = History::new(model.blank(pages, Interface::Released), Records::new());
    history.call(Call::Open, None).expect("a blank flash");
    history.call(Call::Append(1), None).expect("room");
    let (mut is_half_done, mut is_cut) = (false, false);
    for left in (0..bytes.below(12)).rev() {
        history.payload = lookalike(bytes);
        let area_bytes = pages / 3 * model.page_bytes;
        let free = history.board.free().unwrap_or(0);
        // The largest records fill the area, so that their copy needs one more page.
        let lens = [(area_bytes - 40).saturating_sub(bytes.below(3) * bytes.below(256))];
        let call = match bytes.below(6) {
            _ if is_cut => Call::Open,
            0 => Call::Open,
            1 | 2 => Call::Rewrite(&lens),
            3 => Call::Rewrite(&[9]),
            4 => Call::Append(free.saturating_sub(24 + bytes.below(64))),
            _ => Call::Append(bytes.below(256)),
        };
        let fault = (bytes.below(8) < if left < 3 { 6 } else { 2 })
            .then(|| cut(steps(model, &mut history, call), model, is_half_done, bytes));
        if bytes.one_in(2) {
            history.board.cells().drift();
        }
        match history.call(call, fault) {
            Ok(()) => (is_half_done, is_cut) = (false, false),
            Err(Error::Full) => {}
            Err(_) => (is_half_done, is_cut) = (is_half_done || is_left_half_done(fault), true),
        }
    }
    for _ in 0..2 {
        history.board.cells().drift();
        if is_ambiguous(model, &history) {
            // An unreadable word can keep it from starting until the cells have drifted.
            assert!((0..2).any(|_| history.call(Call::Open, None).is_ok()));
            is_half_done = false;
        }
    }
    (history, is_half_done)
}

/// Such a history, and then an update whose first starts are interrupted.
pub fn migrated(model: &Model, interface: Interface, bytes: &mut Bytes<'_>) -> History {
    let (mut history, mut is_half_done) = history(model, bytes);
    *history.board.interface() = interface;
    for _ in 0..bytes.below(6) {
        let steps = steps(model, &mut history, Call::Open);
        let fault = Some(match bytes.below(6) {
            0 => Fault::Reads(bytes.below(256), bytes.below(256) << bytes.below(3)),
            1 if interface == Interface::Async => Fault::Cancel(usize::from(bytes.u16()) % 1024),
            _ => cut(steps, model, is_half_done, bytes),
        });
        if bytes.one_in(2) {
            history.board.cells().drift();
        }
        is_half_done |= history.call(Call::Open, fault).is_err() && is_left_half_done(fault);
    }
    for call in [Call::Open, Call::Open] {
        history.call(call, None).expect("no fault");
    }
    // This converts an area that was too full to be copied.
    if history.board.free() == Some(0) {
        history.call(Call::Rewrite(&[9]), None).expect("room");
    }
    history
}
