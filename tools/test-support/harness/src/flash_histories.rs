//! Calls of `flashlog` with faults, compared with a list of the acknowledged records.

use std::cell::RefMut;
use std::ops::Range;
use std::task::{Context, Poll, Waker};

use embedded_storage::nor_flash::NorFlashErrorKind;
use flashlog::{AsyncJournal, Error, Journal, OpenError, Wear};

use crate::bytes::Bytes;
use crate::flash_chips::{Cells, Chip, Defect, Kind, Tear};

pub mod released;

/// Records, oldest first.
pub type Records = Vec<Vec<u8>>;
/// What a call returns. A cancelled one returns [`Error::Flash`].
pub type Outcome<T> = Result<T, OpenError<NorFlashErrorKind>>;

/// A chip, and a journal on it unless the last `open` has failed.
pub trait Board {
    /// The state of the chip.
    fn cells(&self) -> RefMut<'_, Cells>;
    /// Drops the journal and opens it again. An async one is cancelled after `polls`.
    fn open(&mut self, polls: usize) -> Outcome<Records>;
    /// Appends a record.
    fn append(&mut self, record: &[u8], polls: usize) -> Outcome<()>;
    /// Replaces all records.
    fn rewrite(&mut self, records: &[&[&[u8]]], polls: usize) -> Outcome<()>;
    /// The free bytes, if the journal is open.
    fn free(&self) -> Option<usize>;
    /// The wear, if a journal of this release is open.
    fn wear(&self) -> Option<Wear>;
    /// The firmware that the next `open` runs.
    fn interface(&mut self) -> &mut Interface;
}

/// Which firmware a board runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Interface {
    /// `Journal`.
    Blocking,
    /// `AsyncJournal`.
    Async,
    /// The journal of releases 1 and 2.
    Released,
}

enum Opened<F> {
    Closed,
    Blocking(Journal<F>),
    Async(AsyncJournal<F>),
    Released(released::Journal<F>),
}

struct On<F> {
    chip: F,
    interface: Interface,
    journal: Opened<F>,
}

fn poll<T, E: Into<OpenError<NorFlashErrorKind>>>(
    future: impl Future<Output = Result<T, E>>,
    polls: usize,
) -> Outcome<T> {
    let mut future = std::pin::pin!(future);
    for _ in 0..polls {
        let context = &mut Context::from_waker(Waker::noop());
        if let Poll::Ready(result) = future.as_mut().poll(context) {
            return result.map_err(Into::into);
        }
    }
    Err(Error::Flash(NorFlashErrorKind::Other).into())
}

impl<const READ: usize, const WRITE: usize, const PAGE: usize> Board
    for On<Chip<READ, WRITE, PAGE>>
{
    fn cells(&self) -> RefMut<'_, Cells> {
        self.chip.cells()
    }

    fn open(&mut self, polls: usize) -> Outcome<Records> {
        self.journal = Opened::Closed;
        let Range { start, end } = self.cells().allowed;
        let (chip, range) = (self.chip.clone(), start as u32..end as u32);
        // An odd address shows whether the caller's buffer reaches the driver.
        let (mut found, buffer) = (Records::new(), &mut vec![0; 4 * PAGE.max(512)][1..]);
        let each = |record: &[u8]| found.push(record.to_vec());
        self.journal = match self.interface {
            Interface::Blocking => {
                Opened::Blocking(Journal::open_range(chip, range, buffer, each)?)
            }
            Interface::Async => {
                let opening = AsyncJournal::open_range(chip, range, buffer, each);
                Opened::Async(poll(opening, polls)?)
            }
            Interface::Released => {
                Opened::Released(released::Journal::open(chip, range, &mut found)?)
            }
        };
        Ok(found)
    }

    fn append(&mut self, record: &[u8], polls: usize) -> Outcome<()> {
        let (head, tail) = record.split_at(record.len() / 3);
        match &mut self.journal {
            Opened::Closed => panic!("the journal is not open"),
            Opened::Blocking(journal) => Ok(journal.append(&[head, &[], tail], &mut [])?),
            Opened::Async(journal) => poll(journal.append(&[head, &[], tail]), polls),
            Opened::Released(journal) => Ok(journal.append(record)?),
        }
    }

    fn rewrite(&mut self, records: &[&[&[u8]]], polls: usize) -> Outcome<()> {
        match &mut self.journal {
            Opened::Closed => panic!("the journal is not open"),
            Opened::Blocking(journal) => Ok(journal.begin_anew(records)?),
            Opened::Async(journal) => poll(journal.begin_anew(records), polls),
            Opened::Released(journal) => {
                let records: Records = records.iter().map(|parts| parts.concat()).collect();
                Ok(journal.rewrite(&records)?)
            }
        }
    }

    fn free(&self) -> Option<usize> {
        match &self.journal {
            Opened::Closed => None,
            Opened::Blocking(journal) => Some(journal.free()),
            Opened::Async(journal) => Some(journal.free()),
            Opened::Released(journal) => Some(journal.free()),
        }
    }

    fn wear(&self) -> Option<Wear> {
        match &self.journal {
            Opened::Closed | Opened::Released(_) => None,
            Opened::Blocking(journal) => Some(journal.wear()),
            Opened::Async(journal) => Some(journal.wear()),
        }
    }

    fn interface(&mut self) -> &mut Interface {
        &mut self.interface
    }
}

/// A chip with its driver, modelled on the source of the named crate.
pub struct Model {
    /// The driver and the chips.
    pub name: &'static str,
    /// How its cells behave.
    pub kind: Kind,
    /// Its write word.
    pub write_bytes: usize,
    /// Its write word, but at least 8 bytes.
    pub field_bytes: usize,
    /// The size of a page.
    pub page_bytes: usize,
    board: fn(Kind, &[u8], Interface) -> Box<dyn Board>,
}

impl Model {
    const fn new<const READ: usize, const WRITE: usize, const PAGE: usize>(
        name: &'static str,
        kind: Kind,
    ) -> Self {
        Self {
            name,
            kind,
            write_bytes: WRITE,
            field_bytes: if WRITE < 8 { 8 } else { WRITE },
            page_bytes: PAGE,
            board: |kind, image, interface| {
                Box::new(On {
                    chip: Chip::<READ, WRITE, PAGE>::with_image(kind, image),
                    interface,
                    journal: Opened::Closed,
                })
            },
        }
    }

    /// A board whose journal has this image, between two pages that it must not touch.
    pub fn with_image(&self, image: &[u8], interface: Interface) -> Box<dyn Board> {
        let program = vec![0x5a; self.page_bytes];
        let board = (self.board)(self.kind, &[&program, image, &program].concat(), interface);
        board.cells().allowed = self.page_bytes..self.page_bytes + image.len();
        board
    }

    /// The same with blank pages.
    pub fn blank(&self, pages: usize, interface: Interface) -> Box<dyn Board> {
        self.with_image(&vec![0xff; pages * self.page_bytes], interface)
    }
}

/// The chips, with pages of 512 bytes so that a short history goes around the ring.
pub const MODELS: [Model; 7] = [
    Model::new::<1, 4, 512>("embassy-nrf Nvmc; embassy-stm32 F4", Kind::Plain),
    Model::new::<4, 4, 512>("embassy-nrf Qspi; esp-storage", Kind::Serial),
    Model::new::<4, 1, 512>("embassy-rp", Kind::Serial),
    Model::new::<1, 8, 512>("embassy-stm32 G0, G4, L4, WB, WL", Kind::Ecc),
    Model::new::<1, 16, 512>("embassy-stm32 H5, U5, WBA", Kind::Ecc),
    Model::new::<1, 16, 512>("embassy-nrf Rramc", Kind::Plain),
    Model::new::<1, 32, 512>("embassy-stm32 H7", Kind::Ecc),
];

/// An STM32H7 with the real size of its sectors.
pub const LARGE_PAGES: Model = Model::new::<1, 32, { 128 << 10 }>("embassy-stm32 H7", Kind::Ecc);

/// Chips whose erase blocks the journal groups into pages.
pub const SMALL_PAGES: [Model; 2] = [
    Model::new::<1, 8, 32>("blocks of 32 bytes", Kind::Plain),
    Model::new::<1, 8, 128>("blocks of 128 bytes", Kind::Plain),
];

/// A call of the journal, with the lengths of its records.
#[derive(Clone, Copy, Debug)]
pub enum Call<'a> {
    /// A reset.
    Open,
    /// One more record.
    Append(usize),
    /// These replace all records.
    Rewrite(&'a [usize]),
}

/// What interrupts a call. A power cut is a tear that is followed by [`Call::Open`].
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// The word or page with this index is torn, and the driver fails for the rest of the call.
    Tear(usize, Tear),
    /// The same, but the driver fails only once.
    Glitch(usize, Tear),
    /// From the write or erase with this index on, this many fail and do nothing.
    Refused(usize, usize),
    /// The same, but the driver reports success.
    Ignored(usize, usize),
    /// The future is dropped after this many polls.
    Cancel(usize),
    /// From the read with this index on, this many fail.
    Reads(usize, usize),
}

/// A board, and what its journal may hold.
pub struct History {
    /// The board.
    pub board: Box<dyn Board>,
    /// What was acknowledged or replayed last.
    pub acknowledged: Records,
    /// If it is not empty, further records repeat these bytes.
    pub payload: Vec<u8>,
    /// The results of the calls that have failed since.
    in_doubt: Vec<Records>,
    has_failed_rewrite: bool,
    /// Whether the journal has had a reason to skip a page, so that it may have less room.
    is_worn: bool,
    records: u8,
}

impl History {
    /// For a board that holds these records.
    pub fn new(board: Box<dyn Board>, acknowledged: Records) -> Self {
        Self {
            board,
            acknowledged,
            payload: Vec::new(),
            in_doubt: Vec::new(),
            has_failed_rewrite: false,
            is_worn: false,
            records: 0,
        }
    }

    /// Some records look like blank flash.
    fn record(&mut self, len: usize) -> Vec<u8> {
        self.records = self.records.wrapping_add(1);
        let byte = |index: usize| match self.records % 4 {
            _ if !self.payload.is_empty() => self.payload[index % self.payload.len()],
            0 => 0xff,
            _ => self.records ^ index as u8,
        };
        (0..len).map(byte).collect()
    }

    /// Makes a call, or opens the journal if it is closed. Panics if a record is lost or invented,
    /// or if the call fails without a cause.
    pub fn call(&mut self, call: Call<'_>, fault: Option<Fault>) -> Result<(), Error<()>> {
        let mut polls = usize::MAX;
        let mut cells = self.board.cells();
        cells.drift();
        cells.fault_cuts_power = !matches!(fault, Some(Fault::Glitch(..)));
        match fault {
            Some(Fault::Tear(step, tear) | Fault::Glitch(step, tear)) => {
                cells.fault = Some((step, tear));
            }
            Some(Fault::Refused(from, count)) => cells.refused = from..from + count,
            Some(Fault::Ignored(from, count)) => cells.ignored = from..from + count,
            Some(Fault::Cancel(after)) => polls = after,
            Some(Fault::Reads(from, count)) => cells.failing_reads = from..from + count,
            None => {}
        }
        let is_unstable = cells.defects.iter().any(|it| it.2 == Defect::Unstable);
        let may_be_damaged = is_unstable || !cells.ignored.is_empty();
        self.is_worn |= cells.defects.len() + cells.dead_pages.len() > 0
            || cells.refused.len().max(cells.ignored.len()) > 2;
        drop(cells);
        let (result, may_be_full) = match (call, self.board.free()) {
            (Call::Open, _) | (_, None) => (self.open(polls), false),
            (Call::Append(len), Some(free)) => {
                let record = self.record(len);
                let result = self.board.append(&record, polls);
                let next = [&self.acknowledged[..], &[record]].concat();
                let may_be_full = len + 128 > free || self.has_failed_rewrite;
                (self.settle(result, next), may_be_full)
            }
            (Call::Rewrite(lens), Some(_)) => {
                let next: Records = lens.iter().map(|len| self.record(*len)).collect();
                let parts: Vec<[&[u8]; 1]> = next.iter().map(|record| [&record[..]]).collect();
                let records: Vec<&[&[u8]]> = parts.iter().map(|parts| &parts[..]).collect();
                let result = self.board.rewrite(&records, polls);
                self.has_failed_rewrite = true;
                (self.settle(result, next), true)
            }
        };
        let is_released = *self.board.interface() == Interface::Released;
        // Records that do not fit are not copied, so uncertain writes stay uncertain.
        let is_copied = !self.is_worn && self.board.free() != Some(0);
        let is_settled = is_released || !matches!(call, Call::Open) || is_copied;
        let mut cells = self.board.cells();
        (cells.fault, cells.is_off) = (None, false);
        (cells.failing_reads, cells.refused, cells.ignored) = (0..0, 0..0, 0..0);
        match (result, fault) {
            (Ok(()), _) => {
                self.has_failed_rewrite = false;
                if is_settled {
                    self.in_doubt.clear();
                }
                Ok(())
            }
            (Err(OpenError::Journal(Error::Full)), _) if may_be_full || self.is_worn => {
                Err(Error::Full)
            }
            (Err(OpenError::Journal(Error::Damaged)), _) if may_be_damaged => Err(Error::Damaged),
            // The released journal also fails at every word that is unreadable.
            (Err(OpenError::Journal(Error::Flash(_))), _) if fault.is_some() || is_released => {
                Err(Error::Flash(()))
            }
            (Err(error), _) => panic!("{call:?} with {fault:?} failed: {error}"),
        }
    }

    fn open(&mut self, polls: usize) -> Outcome<()> {
        let found = self.board.open(polls)?;
        let is_possible = found == self.acknowledged || self.in_doubt.contains(&found);
        assert!(is_possible, "{found:?} is not {:?}", self.acknowledged);
        let before = std::mem::replace(&mut self.acknowledged, found);
        self.in_doubt.push(before);
        Ok(())
    }

    fn settle(&mut self, result: Outcome<()>, next: Records) -> Outcome<()> {
        match result {
            Ok(()) => self.acknowledged = next,
            Err(OpenError::Journal(Error::Full)) if !self.is_worn => {}
            Err(_) => self.in_doubt.push(next),
        }
        result
    }
}

/// Wears out a bit or a page. Half of the bits are in the header or the first fields of a page.
fn age(model: &Model, cells: &mut Cells, bytes: &mut Bytes<'_>) {
    let pages = cells.allowed.len() / model.page_bytes;
    let page = cells.allowed.start / model.page_bytes + bytes.below(pages);
    let reach = [model.page_bytes, 8 * model.field_bytes][bytes.below(2)];
    let at = page * model.page_bytes + usize::from(bytes.u16()) % reach;
    let defects = [Defect::StaysOne, Defect::StaysZero, Defect::Unstable];
    match defects.get(bytes.below(4)) {
        Some(defect) => cells.defects.push((at, 1 << bytes.below(8), *defect)),
        None => cells.dead_pages.push(page),
    }
}

/// The fuzz target: a chip that is blank, has a released journal or ages, calls with faults, and
/// then one flipped bit or forged fields.
pub fn flash_journal(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let model = &MODELS[bytes.below(MODELS.len())];
    let choice = bytes.below(8);
    let ages = choice >= 4;
    let interface = [Interface::Blocking, Interface::Async][choice % 2];
    let mut history = match choice {
        2 | 3 if model.field_bytes == 8 => released::migrated(model, interface, &mut bytes),
        0..4 => History::new(model.blank(2 + bytes.below(7), interface), Records::new()),
        _ => History::new(model.blank(6 + bytes.below(5), interface), Records::new()),
    };
    let mut defects_left = if ages { 2 } else { 0 };
    if ages {
        history.call(Call::Open, None).expect("a new chip");
    }
    // The journal tolerates one half done operation until a call succeeds.
    let mut is_half_done = false;
    for _ in 0..bytes.below(100) {
        if defects_left > 0 && bytes.one_in(10) {
            age(model, &mut history.board.cells(), &mut bytes);
            defects_left -= 1;
        }
        let lens = [bytes.below(256), bytes.below(64)];
        let call = match bytes.below(8) {
            0 => Call::Open,
            1 | 2 => Call::Rewrite(&lens[..bytes.below(3)]),
            choice => Call::Append(lens[choice % 2]),
        };
        let tears = Tear::all(model.kind);
        let tear = bytes.below(if is_half_done { 2 } else { tears.len() });
        let fault = match bytes.below(12) {
            0 => Some(Fault::Tear(bytes.below(256), tears[tear])),
            1 | 2 => Some(Fault::Tear(bytes.below(24), tears[tear])),
            3 => Some(Fault::Cancel(bytes.below(256))),
            4 => Some(Fault::Reads(bytes.below(64), bytes.below(256))),
            5 => Some(Fault::Glitch(bytes.below(64), tears[tear])),
            6 if ages => Some(Fault::Refused(bytes.below(16), bytes.below(24))),
            7 if ages => Some(Fault::Ignored(bytes.below(16), bytes.below(24))),
            _ => None,
        };
        match history.call(call, fault) {
            Ok(()) => is_half_done = false,
            Err(_) => {
                is_half_done |=
                    tear >= 2 && matches!(fault, Some(Fault::Tear(..) | Fault::Glitch(..)))
            }
        }
    }
    // Only an unstable bit can keep the journal from going on.
    let calls = [Call::Open, Call::Rewrite(&[3]), Call::Append(9)];
    for call in calls.into_iter().take(if ages { 3 } else { 1 }) {
        match history.call(call, None) {
            Err(Error::Damaged) => return,
            result => result.expect("no fault"),
        }
    }
    let Range { start, end } = history.board.cells().allowed;
    let place = |bytes: &mut Bytes<'_>| start + usize::from(bytes.u16()) % (end - start);
    if bytes.one_in(2) {
        history.board.cells().bytes[place(&mut bytes)] ^= 1 << bytes.below(8);
        // The journal is either refused or opens with the same records.
        let _ = history.open(usize::MAX);
        return;
    }
    for _ in 0..bytes.below(8) {
        let at = place(&mut bytes) / 8 * 8;
        let number = u32::from(bytes.u16()).rotate_left(bytes.below(32) as u32);
        let check = [!number, !number.rotate_left(8), number][bytes.below(3)];
        let field = u64::from(number) | u64::from(check) << 32;
        history.board.cells().bytes[at..at + 8].copy_from_slice(&field.to_le_bytes());
    }
    // A forged journal may return anything, but causes no panic and no access outside the range.
    history.board.cells().forget_programming();
    let _ = history.board.open(usize::MAX);
}
