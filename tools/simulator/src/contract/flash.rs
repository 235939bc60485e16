//! A simulated NOR flash that can lose power during any operation.
//!
//! An erase sets a whole page to ones and takes milliseconds. Each word can then be programmed
//! once, which only turns ones into zeros. Nothing is buffered or reordered, so a completed
//! operation is durable. The danger is the interrupted one. A half-programmed word has unstable
//! bits: they may read as zeros now and as ones later, or differently on every read, so one
//! successful check proves nothing. A word that looks erased may be partly programmed. A partly
//! erased page may look intact or erased, and is neither.
//!
//! | torn by a [`Fate`] | program | erase |
//! |---|---|---|
//! | `bytes` | words before this byte are programmed, the word containing it is unstable, the rest are untouched | the offset that splits the page |
//! | [`Rest::Old`] | unstable bits first read as ones | ones before the offset, old contents after it |
//! | [`Rest::Zeros`] | unstable bits first read as zeros, as if programmed | old contents before the offset, unstable bits after it |
//! | always | they flip at the next power cut; if torn inside a word, they are random on every read | no word of the page counts as erased |
//!
//! An operation is one call of [`write`](NorFlash::write), or one page of a call of
//! [`erase`](NorFlash::erase). Programming a word that was not erased, even if it looks erased, is
//! [misuse](Medium::misuse), as is unaligned or out-of-bounds access.

use std::sync::{Arc, Mutex, MutexGuard};

use embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash, check_erase, check_read, check_write,
};

use super::fault_model::{Failed, Fate, Fault, Medium, Rest};
use super::power::Power;

/// What the bits that hang between read as.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Shows {
    Ones,
    Zeros,
    /// Something else at every look.
    Noise,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Word {
    Erased,
    Programmed,
    /// It was struck: some of its bits may hang between.
    Loose(Shows),
}

#[derive(Clone, Debug)]
enum Operation {
    Program { offset: usize, bytes: Vec<u8> },
    Erase { page: usize },
}

#[derive(Debug)]
struct Cells {
    word_bytes: usize,
    page_bytes: usize,
    bytes: Vec<u8>,
    /// The bits that hang between.
    loose: Vec<u8>,
    words: Vec<Word>,
    erases: Vec<u32>,
    power: Power,
    /// What power failed in.
    struck: Option<Operation>,
    reads: u64,
    misuse: Option<String>,
}

impl Cells {
    fn look(&self, place: usize) -> u8 {
        let shown = match self.words[place / self.word_bytes] {
            Word::Erased | Word::Programmed => 0,
            Word::Loose(Shows::Ones) => 0xff,
            Word::Loose(Shows::Zeros) => 0,
            Word::Loose(Shows::Noise) => {
                let mixed = (place as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
                    ^ self.reads.wrapping_mul(0xd6e8_feb8_6659_fd93);
                (mixed.wrapping_mul(0x0100_0000_01b3) >> 32) as u8
            }
        };
        let loose = self.loose[place];
        self.bytes[place] & !loose | shown & loose
    }

    /// Begins an operation, and does it unless it is struck.
    fn begin(&mut self, operation: Operation) -> Result<(), Failed> {
        match self.power.begin()? {
            None => {
                self.finish(&operation);
                return Ok(());
            }
            Some(Fault::PowerCut) => self.struck = Some(operation),
            Some(Fault::Refused) => {}
            Some(Fault::Broken) => {
                let len = self.len(&operation);
                let middle = len / 2 / self.word_bytes * self.word_bytes + self.word_bytes / 2;
                self.tear(&operation, middle, Rest::Old);
            }
        }
        Err(Failed)
    }

    fn len(&self, operation: &Operation) -> usize {
        match operation {
            Operation::Program { bytes, .. } => bytes.len(),
            Operation::Erase { .. } => self.page_bytes,
        }
    }

    fn finish(&mut self, operation: &Operation) {
        match operation {
            Operation::Program { offset, bytes } => self.program(*offset, bytes),
            Operation::Erase { page } => self.erase(*page),
        }
    }

    fn program(&mut self, offset: usize, bytes: &[u8]) {
        self.bytes[offset..offset + bytes.len()].copy_from_slice(bytes);
        let first = offset / self.word_bytes;
        self.words[first..first + bytes.len() / self.word_bytes].fill(Word::Programmed);
    }

    fn erase(&mut self, page: usize) {
        let start = page * self.page_bytes;
        let end = start + self.page_bytes;
        self.bytes[start..end].fill(0xff);
        self.loose[start..end].fill(0);
        self.words[start / self.word_bytes..end / self.word_bytes].fill(Word::Erased);
        self.erases[page] += 1;
    }

    fn tear(&mut self, operation: &Operation, cut: usize, rest: Rest) {
        match operation {
            Operation::Program { offset, bytes } => {
                let cut = cut.min(bytes.len());
                let (whole, part) = (
                    cut / self.word_bytes * self.word_bytes,
                    cut % self.word_bytes,
                );
                self.program(*offset, &bytes[..whole]);
                if part == 0 {
                    return;
                }
                let start = offset + whole;
                self.program(start, &bytes[whole..whole + self.word_bytes]);
                for place in start..start + self.word_bytes {
                    self.loose[place] = !self.bytes[place];
                }
                self.words[start / self.word_bytes] = Word::Loose(match rest {
                    _ if part * 2 == self.word_bytes => Shows::Noise,
                    Rest::Old => Shows::Ones,
                    Rest::Zeros => Shows::Zeros,
                });
            }
            Operation::Erase { page } => {
                let start = page * self.page_bytes;
                let (cut, end) = (start + cut.min(self.page_bytes), start + self.page_bytes);
                match rest {
                    Rest::Old => {
                        self.bytes[start..cut].fill(0xff);
                        self.loose[start..cut].fill(0);
                    }
                    Rest::Zeros => self.loose[cut..end].fill(0xff),
                }
                let words = &mut self.words[start / self.word_bytes..end / self.word_bytes];
                words.fill(Word::Loose(Shows::Noise));
                self.erases[*page] += 1;
            }
        }
    }

    fn forbid(&mut self, what: String) -> NorFlashErrorKind {
        self.misuse.get_or_insert(what);
        NorFlashErrorKind::Other
    }

    /// The places of the words that hold something which is not disputed.
    fn programmed(&self) -> impl Iterator<Item = usize> {
        let words = self.words.iter().enumerate();
        words.filter_map(|(place, word)| (*word == Word::Programmed).then_some(place))
    }
}

/// A handle to a simulated NOR flash. Clones share the same contents.
///
/// It is written in words of `WORD` bytes, erased in pages of `PAGE` bytes and read in words of
/// `READ` bytes. It implements the `embedded-storage` traits, so a driver that is generic over them
/// runs on it unchanged.
#[derive(Clone, Debug)]
pub struct Flash<const WORD: usize = 8, const PAGE: usize = 4096, const READ: usize = 1>(
    Arc<Mutex<Cells>>,
);

impl<const WORD: usize, const PAGE: usize, const READ: usize> Flash<WORD, PAGE, READ> {
    /// Creates an erased flash with the given number of pages.
    pub fn new(pages: usize) -> Self {
        const {
            assert!(WORD > 0 && PAGE.is_multiple_of(WORD));
            assert!(READ > 0 && PAGE.is_multiple_of(READ));
        }
        let len = pages * PAGE;
        Flash(Arc::new(Mutex::new(Cells {
            word_bytes: WORD,
            page_bytes: PAGE,
            bytes: vec![0xff; len],
            loose: vec![0; len],
            words: vec![Word::Erased; len / WORD],
            erases: vec![0; pages],
            power: Power::default(),
            struck: None,
            reads: 0,
            misuse: None,
        })))
    }

    /// The erase count of each page. Real pages typically last a few tens of thousands of erases.
    pub fn erases(&self) -> Vec<u32> {
        self.cells().erases.clone()
    }

    fn cells(&self) -> MutexGuard<'_, Cells> {
        // Nothing that holds the lock can panic half way.
        self.0.lock().unwrap_or_else(|lock| lock.into_inner())
    }
}

impl<const WORD: usize, const PAGE: usize, const READ: usize> ErrorType
    for Flash<WORD, PAGE, READ>
{
    type Error = NorFlashErrorKind;
}

impl<const WORD: usize, const PAGE: usize, const READ: usize> ReadNorFlash
    for Flash<WORD, PAGE, READ>
{
    const READ_SIZE: usize = READ;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), NorFlashErrorKind> {
        let checked = check_read(self, offset, bytes.len());
        let mut cells = self.cells();
        if let Err(error) = checked {
            cells.forbid(format!(
                "it reads {} bytes at {offset}: {error}",
                bytes.len()
            ));
            return Err(error);
        }
        if cells.power.is_out() {
            return Err(NorFlashErrorKind::Other);
        }
        cells.reads += 1;
        let places = offset as usize..offset as usize + bytes.len();
        bytes.copy_from_slice(&cells.bytes[places.clone()]);
        // Power-cut tests spend much of their time here, and nearly all bits are firm.
        if cells.loose[places.clone()].iter().any(|&bits| bits != 0) {
            for (byte, place) in bytes.iter_mut().zip(places) {
                *byte = cells.look(place);
            }
        }
        Ok(())
    }

    fn capacity(&self) -> usize {
        self.cells().bytes.len()
    }
}

impl<const WORD: usize, const PAGE: usize, const READ: usize> NorFlash for Flash<WORD, PAGE, READ> {
    const WRITE_SIZE: usize = WORD;
    const ERASE_SIZE: usize = PAGE;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), NorFlashErrorKind> {
        let checked = check_erase(self, from, to);
        let mut cells = self.cells();
        if let Err(error) = checked {
            cells.forbid(format!("it erases from {from} to {to}: {error}"));
            return Err(error);
        }
        for page in from as usize / PAGE..to as usize / PAGE {
            let begun = cells.begin(Operation::Erase { page });
            begun.map_err(|Failed| NorFlashErrorKind::Other)?;
        }
        Ok(())
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), NorFlashErrorKind> {
        let checked = check_write(self, offset, bytes.len());
        let mut cells = self.cells();
        if let Err(error) = checked {
            cells.forbid(format!(
                "it writes {} bytes at {offset}: {error}",
                bytes.len()
            ));
            return Err(error);
        }
        let offset = offset as usize;
        let words = &cells.words[offset / WORD..(offset + bytes.len()) / WORD];
        let used = words.iter().position(|word| *word != Word::Erased);
        if let Some(used) = used.filter(|_| !cells.power.is_out()) {
            let place = offset + used * WORD;
            let how = match cells.words[place / WORD] {
                Word::Loose(_) => "was half programmed or half erased",
                Word::Programmed | Word::Erased => "is programmed already",
            };
            return Err(cells.forbid(format!("it programs the word at {place}, which {how}")));
        }
        let bytes = bytes.to_vec();
        let begun = cells.begin(Operation::Program { offset, bytes });
        begun.map_err(|Failed| NorFlashErrorKind::Other)
    }
}

impl<const WORD: usize, const PAGE: usize, const READ: usize> Medium for Flash<WORD, PAGE, READ> {
    fn operations(&self) -> u64 {
        self.cells().power.operations()
    }

    fn strike(&mut self, at: u64, fault: Fault) {
        self.cells().power.strike(at, fault);
    }

    fn is_powered(&self) -> bool {
        !self.cells().power.is_out()
    }

    fn unsynced(&self) -> Vec<usize> {
        let cells = self.cells();
        let struck = cells.struck.iter();
        struck.map(|operation| cells.len(operation)).collect()
    }

    fn reorders(&self) -> bool {
        false
    }

    fn settle(&mut self, fate: &Fate) {
        let mut cells = self.cells();
        for word in &mut cells.words {
            match word {
                Word::Loose(shows @ Shows::Ones) => *shows = Shows::Zeros,
                Word::Loose(shows @ Shows::Zeros) => *shows = Shows::Ones,
                Word::Loose(Shows::Noise) | Word::Erased | Word::Programmed => {}
            }
        }
        if let Some(operation) = cells.struck.take() {
            if fate.keeps(0) {
                cells.finish(&operation);
            } else if let Some(torn) = fate.torn {
                cells.tear(&operation, torn.bytes, torn.rest);
            }
        }
        cells.power.come_back();
    }

    fn decaying_bits(&self) -> u64 {
        self.cells().programmed().count() as u64 * WORD as u64 * 8
    }

    fn flip(&mut self, bit: u64) {
        let mut cells = self.cells();
        let (word, bit) = (bit / (WORD as u64 * 8), bit % (WORD as u64 * 8));
        let Some(place) = cells.programmed().nth(word as usize) else {
            return;
        };
        cells.bytes[place * WORD + (bit / 8) as usize] ^= 1 << (bit % 8);
    }

    fn wipe(&mut self) {
        let mut cells = self.cells();
        cells.bytes.fill(0xff);
        cells.loose.fill(0);
        cells.words.fill(Word::Erased);
        (cells.struck, cells.reads, cells.misuse) = (None, 0, None);
    }

    fn misuse(&self) -> Option<String> {
        self.cells().misuse.clone()
    }
}
