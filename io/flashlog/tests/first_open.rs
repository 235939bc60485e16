//! Power cuts in the very first `open`, on a chip whose interrupted erase leaves stable garbage.

use embedded_storage::nor_flash::{ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash};
use flashlog::{Error, Journal, OpenError, whole_flash};

const PAGE: usize = 256;
type Outcome = Result<(), NorFlashErrorKind>;

#[derive(Clone)]
struct Chip {
    bytes: Vec<u8>,
    /// The power fails in the erase that follows this many whole ones.
    erases_left: usize,
    is_off: bool,
}

impl Chip {
    fn new(pages: usize) -> Self {
        Self {
            bytes: vec![0xff; pages * PAGE],
            erases_left: usize::MAX,
            is_off: false,
        }
    }

    fn open(&mut self) -> Result<Journal<&mut Self>, OpenError<NorFlashErrorKind>> {
        let range = whole_flash(self);
        Journal::open_range(self, range, &mut [0; 8], |_| {})
    }

    /// The chip after an `open` that loses power after `erases`, unless it needs no more of them.
    fn cut_after(&self, erases: usize) -> Option<Self> {
        let mut chip = self.clone();
        chip.erases_left = erases;
        let is_open = chip.open().is_ok();
        assert!(is_open || chip.is_off, "refused before erase {erases}");
        chip.erases_left = usize::MAX;
        std::mem::take(&mut chip.is_off).then_some(chip)
    }

    fn assert_refused_unchanged(&mut self, error: OpenError<NorFlashErrorKind>) {
        let before = self.bytes.clone();
        assert_eq!(self.open().err(), Some(error));
        assert!(self.bytes == before);
    }

    fn check_power(&self) -> Outcome {
        (!self.is_off).then_some(()).ok_or(NorFlashErrorKind::Other)
    }
}

impl ErrorType for Chip {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for Chip {
    const READ_SIZE: usize = 1;

    fn read(&mut self, at: u32, bytes: &mut [u8]) -> Outcome {
        bytes.copy_from_slice(&self.bytes[at as usize..][..bytes.len()]);
        self.check_power()
    }

    fn capacity(&self) -> usize {
        self.bytes.len()
    }
}

impl NorFlash for Chip {
    const WRITE_SIZE: usize = 4;
    const ERASE_SIZE: usize = PAGE;

    fn erase(&mut self, from: u32, to: u32) -> Outcome {
        self.check_power()?;
        self.is_off = self.erases_left == 0;
        self.erases_left = self.erases_left.saturating_sub(1);
        self.bytes[from as usize..to as usize].fill(if self.is_off { 0x24 } else { 0xff });
        self.check_power()
    }

    fn write(&mut self, at: u32, bytes: &[u8]) -> Outcome {
        self.check_power()?;
        self.bytes[at as usize..][..bytes.len()].copy_from_slice(bytes);
        Ok(())
    }
}

#[test]
fn first_open_survives_two_torn_erases_after_its_first_erase() {
    for pages in [2, 3, 4, 8] {
        let blank = Chip::new(pages);
        let mut cases = 0;
        for once in (1..).map_while(|erases| blank.cut_after(erases)) {
            for mut twice in (0..).map_while(|erases| once.cut_after(erases)) {
                twice.open().unwrap().append(&[b"vote"], &mut []).unwrap();
                cases += 1;
            }
        }
        assert!(cases > 2 * pages, "{cases} cases on {pages} pages");
    }
}

#[test]
fn garbage_of_the_very_first_erase_is_refused_like_other_data() {
    let mut chip = Chip::new(8).cut_after(0).unwrap();
    chip.assert_refused_unchanged(OpenError::Foreign);
}

#[test]
fn pattern_excuses_only_the_pages_that_the_first_open_erases_after_it() {
    for page in [1, 2, 4, 6, 7] {
        let mut chip = Chip::new(8).cut_after(1).unwrap();
        chip.bytes[page * PAGE + 100] = 0x42;
        chip.assert_refused_unchanged(OpenError::Foreign);
    }
}

#[test]
fn leftover_pattern_does_not_make_a_damaged_journal_unused() {
    let probed = Chip::new(4).cut_after(1).unwrap();
    let mut chip = Chip::new(4);
    chip.open().unwrap().append(&[b"vote"], &mut []).unwrap();
    let middle = 2 * PAGE..3 * PAGE;
    chip.bytes[middle.clone()].copy_from_slice(&probed.bytes[middle]);
    // The two seals of the segment with the record.
    chip.bytes[PAGE + 24..PAGE + 40].fill(0);
    chip.assert_refused_unchanged(Error::Damaged.into());
}
