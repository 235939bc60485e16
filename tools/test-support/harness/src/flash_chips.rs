//! Models of flash chips behind their drivers, blocking and async. They can fail at any word, and
//! wear out.
//!
//! A model panics on what the chip or its driver forbids: an unaligned call, a word that is
//! programmed twice, and a buffer that DMA cannot use. It also panics on access outside the range
//! that the test has allowed.

use std::cell::{RefCell, RefMut};
use std::ops::Range;
use std::rc::Rc;
use std::task::Poll;

use embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash, check_erase, check_read, check_write,
};
use embedded_storage_async::nor_flash as asynchronous;

/// How a chip's cells behave beyond its word sizes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Internal flash that programs one word after another.
    Plain,
    /// The same with error correction: a torn word can be unreadable, or be corrected wrongly.
    Ecc,
    /// A serial chip, which programs all words of a call at once.
    Serial,
}

/// What an interrupted write leaves in its word, or an interrupted erase in its page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tear {
    /// The operation had not begun.
    Untouched,
    /// The operation had finished.
    Finished,
    /// It alternates at each [`Cells::drift`] between reading as untouched and as finished.
    LooksUntouched,
    /// Like `LooksUntouched`, but it reads as finished first.
    LooksFinished,
    /// Some of its bits have changed permanently.
    Partial,
    /// It differs at every read.
    Noise,
    /// Reading it alternates at each drift between failing and succeeding. Only with ECC.
    Unreadable,
    /// Like `Partial`, with one more bit flipped. Only with ECC.
    Miscorrected,
}

impl Tear {
    /// All the tears that this kind of chip can have. The first two leave nothing half done.
    pub fn all(kind: Kind) -> &'static [Tear] {
        use Tear::*;
        let all = &[
            Untouched,
            Finished,
            LooksUntouched,
            LooksFinished,
            Partial,
            Noise,
            Unreadable,
            Miscorrected,
        ];
        if kind == Kind::Ecc { all } else { &all[..6] }
    }
}

/// What is wrong with a worn bit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Defect {
    /// It can no longer be programmed.
    StaysOne,
    /// It can no longer be erased.
    StaysZero,
    /// It reads differently each time.
    Unstable,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Word {
    Erased,
    Programmed,
    /// It alternates between `bytes` and `other`.
    Torn,
    Noisy,
    Unreadable(bool),
}

/// The state of a chip.
pub struct Cells {
    /// What a read returns.
    pub bytes: Vec<u8>,
    /// How often each page was erased.
    pub erases: Vec<u32>,
    /// The addresses that may be accessed.
    pub allowed: Range<usize>,
    /// After this many more words and pages, one is torn and its call fails.
    pub fault: Option<(usize, Tear)>,
    /// Whether that fault is a power cut (the default), or only fails its own call.
    pub fault_cuts_power: bool,
    /// After a power cut, every call fails until the next [`Cells::drift`].
    pub is_off: bool,
    /// These reads fail, counted from now.
    pub failing_reads: Range<usize>,
    /// These writes and erases fail and do nothing, counted from now.
    pub refused: Range<usize>,
    /// These writes and erases succeed and do nothing, counted from now.
    pub ignored: Range<usize>,
    /// The pages on which every write and erase fails and does nothing.
    pub dead_pages: Vec<usize>,
    /// The address and the mask of worn bits.
    pub defects: Vec<(usize, u8, Defect)>,
    kind: Kind,
    word_bytes: usize,
    other: Vec<u8>,
    words: Vec<Word>,
    /// The range of words that a fault has ever touched, so that the others need no check.
    torn: Range<usize>,
    random: u32,
}

impl Cells {
    /// Lets time pass, in which half programmed and half erased words change their appearance.
    pub fn drift(&mut self) {
        self.is_off = false;
        for (index, word) in self.torn.clone().zip(&mut self.words[self.torn.clone()]) {
            let range = index * self.word_bytes..(index + 1) * self.word_bytes;
            match word {
                Word::Torn => self.bytes[range.clone()].swap_with_slice(&mut self.other[range]),
                Word::Unreadable(fails) => *fails = !*fails,
                Word::Erased | Word::Programmed | Word::Noisy => {}
            }
        }
    }

    /// Allows every word to be programmed once more, for content that a test has forged.
    pub fn forget_programming(&mut self) {
        self.words.fill(Word::Erased);
    }

    fn random(&mut self) -> u8 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 17;
        self.random ^= self.random << 5;
        (self.random >> 8) as u8
    }

    fn next_tear(&mut self) -> Option<Tear> {
        let (steps, tear) = self.fault.take()?;
        self.fault = steps.checked_sub(1).map(|steps| (steps, tear));
        self.is_off = self.fault.is_none() && self.fault_cuts_power;
        self.fault.is_none().then_some(tear)
    }

    /// Runs a write or an erase of a page, subject to the chip's simulated wear.
    fn operate(&mut self, page: usize, operation: impl FnOnce(&mut Self) -> Outcome) -> Outcome {
        let (is_refused, is_ignored) = (count(&mut self.refused), count(&mut self.ignored));
        if self.is_off || is_refused || self.dead_pages.contains(&page) {
            return Err(NorFlashErrorKind::Other);
        }
        if is_ignored {
            return Ok(());
        }
        let before: Vec<u8> = self.defects.iter().map(|it| self.bytes[it.0]).collect();
        let outcome = operation(self);
        for (&(at, mask, defect), before) in self.defects.iter().zip(before) {
            for byte in [&mut self.bytes[at], &mut self.other[at]] {
                match defect {
                    Defect::StaysOne => *byte |= before & mask,
                    Defect::StaysZero => *byte &= before | !mask,
                    Defect::Unstable => {}
                }
            }
        }
        outcome
    }

    /// Changes the word at `at` partly or fully to `target`, depending on the tear.
    fn change(&mut self, at: usize, target: &[u8], tear: Tear, finished: Word) {
        let range = at..at + self.word_bytes;
        self.words[at / self.word_bytes] = match tear {
            Tear::Untouched => return,
            Tear::Finished => finished,
            Tear::Noise => Word::Noisy,
            Tear::Unreadable => Word::Unreadable(true),
            _ => Word::Torn,
        };
        if tear == Tear::Finished {
            return self.bytes[range].copy_from_slice(target);
        }
        let word = at / self.word_bytes;
        self.torn = match self.torn.is_empty() {
            true => word..word + 1,
            false => self.torn.start.min(word)..self.torn.end.max(word + 1),
        };
        let wrong_bit = usize::from(self.random()) % (8 * self.word_bytes);
        for (index, new) in range.zip(target.iter().copied()) {
            let old = self.bytes[index];
            (self.bytes[index], self.other[index]) = match tear {
                Tear::LooksUntouched => (old, new),
                Tear::Partial | Tear::Miscorrected => {
                    let flips = tear == Tear::Miscorrected
                        && finished == Word::Programmed
                        && index - at == wrong_bit / 8;
                    let byte =
                        old ^ (old ^ new) & self.random() ^ u8::from(flips) << (wrong_bit % 8);
                    (byte, byte)
                }
                Tear::Noise if finished == Word::Erased => (0, 0),
                _ => (new, old),
            };
        }
    }

    fn check_access(&self, at: usize, len: usize) {
        let is_inside = self.allowed.start <= at && at + len <= self.allowed.end;
        assert!(is_inside, "{len} bytes at {at} are outside the range");
    }
}

type Outcome = Result<(), NorFlashErrorKind>;

/// Counts an operation, and returns whether it is among these.
fn count(operations: &mut Range<usize>) -> bool {
    let is_among = operations.contains(&0);
    *operations = operations.start.saturating_sub(1)..operations.end.saturating_sub(1);
    is_among
}

/// A handle to a chip that reads, writes and erases units of these sizes. Clones share the chip.
#[derive(Clone)]
pub struct Chip<const READ: usize, const WRITE: usize, const PAGE: usize>(Rc<RefCell<Cells>>);

impl<const READ: usize, const WRITE: usize, const PAGE: usize> Chip<READ, WRITE, PAGE> {
    /// An erased chip.
    pub fn new(kind: Kind, pages: usize) -> Self {
        Self::with_image(kind, &vec![0xff; pages * PAGE])
    }

    /// A chip with this content.
    pub fn with_image(kind: Kind, image: &[u8]) -> Self {
        let state = |word: &[u8]| match word.iter().all(|byte| *byte == 0xff) {
            true => Word::Erased,
            false => Word::Programmed,
        };
        Self(Rc::new(RefCell::new(Cells {
            bytes: image.to_vec(),
            erases: vec![0; image.len() / PAGE],
            allowed: 0..image.len(),
            fault: None,
            fault_cuts_power: true,
            is_off: false,
            failing_reads: 0..0,
            refused: 0..0,
            ignored: 0..0,
            dead_pages: Vec::new(),
            defects: Vec::new(),
            kind,
            word_bytes: WRITE,
            other: image.to_vec(),
            words: image.chunks(WRITE).map(state).collect(),
            torn: 0..0,
            random: 0x2545_f491,
        })))
    }

    /// Its state.
    pub fn cells(&self) -> RefMut<'_, Cells> {
        self.0.borrow_mut()
    }
}

/// embassy-nrf's `Qspi` asserts the alignment, and its DMA reads only RAM. esp-storage copies an
/// unaligned buffer through 4 KB of stack.
fn check_buffer(buffer: &[u8]) {
    static CONSTANT: [u8; 8] = *b"constant";
    let address = buffer.as_ptr().addr();
    assert!(address.is_multiple_of(4), "the buffer is not aligned");
    let is_constant = address.abs_diff(CONSTANT.as_ptr().addr()) < 1 << 20;
    assert!(!is_constant, "the buffer is among the program's constants");
}

impl<const READ: usize, const WRITE: usize, const PAGE: usize> ErrorType
    for Chip<READ, WRITE, PAGE>
{
    type Error = NorFlashErrorKind;
}

impl<const READ: usize, const WRITE: usize, const PAGE: usize> ReadNorFlash
    for Chip<READ, WRITE, PAGE>
{
    const READ_SIZE: usize = READ;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), NorFlashErrorKind> {
        check_read(self, offset, bytes.len()).expect("an aligned read");
        check_buffer(bytes);
        let (mut cells, at) = (self.cells(), offset as usize);
        cells.check_access(at, bytes.len());
        if count(&mut cells.failing_reads) || cells.is_off {
            return Err(NorFlashErrorKind::Other);
        }
        if at + bytes.len() <= cells.torn.start * WRITE || cells.torn.end * WRITE <= at {
            bytes.copy_from_slice(&cells.bytes[at..at + bytes.len()]);
        } else {
            for (byte, index) in bytes.iter_mut().zip(at..) {
                *byte = match cells.words[index / WRITE] {
                    Word::Unreadable(true) => return Err(NorFlashErrorKind::Other),
                    Word::Noisy => cells.bytes[index] | cells.random(),
                    _ => cells.bytes[index],
                };
            }
        }
        for index in 0..cells.defects.len() {
            if let (place, mask, Defect::Unstable) = cells.defects[index]
                && let Some(byte) = bytes.get_mut(place.wrapping_sub(at))
            {
                *byte ^= mask & cells.random();
            }
        }
        Ok(())
    }

    fn capacity(&self) -> usize {
        self.cells().bytes.len()
    }
}

impl<const READ: usize, const WRITE: usize, const PAGE: usize> NorFlash
    for Chip<READ, WRITE, PAGE>
{
    const WRITE_SIZE: usize = WRITE;
    const ERASE_SIZE: usize = PAGE;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), NorFlashErrorKind> {
        check_erase(self, from, to).expect("an aligned erase");
        let mut cells = self.cells();
        for page in (from as usize..to as usize).step_by(PAGE) {
            cells.check_access(page, PAGE);
            let words = page / WRITE..(page + PAGE) / WRITE;
            // No program can notice that an erase of a page that looks blank was ignored.
            if cells.ignored.contains(&0) && cells.bytes[page..page + PAGE] == [0xff; PAGE] {
                cells.words[words.clone()].fill(Word::Erased);
            }
            cells.operate(page / PAGE, |cells| {
                cells.erases[page / PAGE] += 1;
                let Some(tear) = cells.next_tear() else {
                    cells.bytes[page..page + PAGE].fill(0xff);
                    cells.words[words].fill(Word::Erased);
                    return Ok(());
                };
                for at in (page..page + PAGE).step_by(WRITE) {
                    cells.change(at, &[0xff; WRITE], tear, Word::Erased);
                }
                Err(NorFlashErrorKind::Other)
            })?;
        }
        Ok(())
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), NorFlashErrorKind> {
        check_write(self, offset, bytes.len()).expect("an aligned write");
        check_buffer(bytes);
        let (mut cells, mut torn) = (self.cells(), None);
        cells.check_access(offset as usize, bytes.len());
        cells.operate(offset as usize / PAGE, |cells| {
            for (at, word) in (offset as usize..).step_by(WRITE).zip(bytes.chunks(WRITE)) {
                let is_erased = cells.words[at / WRITE] == Word::Erased;
                assert!(is_erased, "the word at {at} is programmed twice");
                torn = torn.or_else(|| cells.next_tear());
                cells.change(at, word, torn.unwrap_or(Tear::Finished), Word::Programmed);
                if torn.is_some() && cells.kind != Kind::Serial {
                    break;
                }
            }
            torn.map_or(Ok(()), |_| Err(NorFlashErrorKind::Other))
        })
    }
}

/// Yields before and after the operation, so that a future can be dropped at either point.
async fn slowly<T>(operation: impl FnOnce() -> T) -> T {
    let pause = || {
        let mut is_over = false;
        std::future::poll_fn(move |context| {
            context.waker().wake_by_ref();
            match std::mem::replace(&mut is_over, true) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
    };
    pause().await;
    let result = operation();
    pause().await;
    result
}

impl<const READ: usize, const WRITE: usize, const PAGE: usize> asynchronous::ReadNorFlash
    for Chip<READ, WRITE, PAGE>
{
    const READ_SIZE: usize = READ;

    async fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), NorFlashErrorKind> {
        slowly(|| ReadNorFlash::read(self, offset, bytes)).await
    }

    fn capacity(&self) -> usize {
        ReadNorFlash::capacity(self)
    }
}

impl<const READ: usize, const WRITE: usize, const PAGE: usize> asynchronous::NorFlash
    for Chip<READ, WRITE, PAGE>
{
    const WRITE_SIZE: usize = WRITE;
    const ERASE_SIZE: usize = PAGE;

    async fn erase(&mut self, from: u32, to: u32) -> Result<(), NorFlashErrorKind> {
        slowly(|| NorFlash::erase(self, from, to)).await
    }

    async fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), NorFlashErrorKind> {
        slowly(|| NorFlash::write(self, offset, bytes)).await
    }
}
