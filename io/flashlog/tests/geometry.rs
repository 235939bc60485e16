//! A driver that misstates its chip is refused before the first record, at every start.

use embedded_storage::nor_flash::{ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash};
use flashlog::{Journal, Misfit, OpenError};

const PAGE: usize = 512;
type Outcome = Result<(), NorFlashErrorKind>;

/// Its driver claims words of 4 bytes and pages of 512.
struct Misstated {
    /// Addresses wrap around at its end.
    bytes: Vec<u8>,
    word_bytes: usize,
    /// The size of the sector at an address.
    sector_bytes: Box<dyn Fn(usize) -> usize>,
}

impl Misstated {
    fn new(pages: usize, sector_bytes: impl Fn(usize) -> usize + 'static) -> Self {
        Self {
            bytes: vec![0xff; pages * PAGE],
            word_bytes: 4,
            sector_bytes: Box::new(sector_bytes),
        }
    }

    fn open(&mut self, first: usize, pages: usize) -> Result<(), OpenError<NorFlashErrorKind>> {
        let range = (first * PAGE) as u32..((first + pages) * PAGE) as u32;
        Journal::open_range(self, range, &mut [], |_| {}).map(drop)
    }

    /// Every start names the misfit, and the range opens once the driver is right.
    fn assert_refused(&mut self, first: usize, pages: usize, misfit: Misfit) {
        for _ in 0..3 {
            assert_eq!(self.open(first, pages), Err(OpenError::Unsupported(misfit)));
        }
        self.word_bytes = 4;
        self.sector_bytes = Box::new(|_| PAGE);
        assert_eq!(self.open(first, pages.min(self.bytes.len() / PAGE)), Ok(()));
    }
}

impl ErrorType for Misstated {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for Misstated {
    const READ_SIZE: usize = 1;

    fn read(&mut self, at: u32, bytes: &mut [u8]) -> Outcome {
        let at = at as usize % self.bytes.len();
        bytes.copy_from_slice(&self.bytes[at..][..bytes.len()]);
        Ok(())
    }

    fn capacity(&self) -> usize {
        1 << 20
    }
}

impl NorFlash for Misstated {
    const WRITE_SIZE: usize = 4;
    const ERASE_SIZE: usize = PAGE;

    fn erase(&mut self, from: u32, _: u32) -> Outcome {
        let at = from as usize % self.bytes.len();
        let sector = (self.sector_bytes)(at);
        self.bytes[at - at % sector..][..sector].fill(0xff);
        Ok(())
    }

    /// A second write to a word spoils the first, as with error correction.
    fn write(&mut self, at: u32, bytes: &[u8]) -> Outcome {
        let at = at as usize % self.bytes.len();
        self.bytes[at - at % self.word_bytes..at].fill(0);
        self.bytes[at..][..bytes.len()].copy_from_slice(bytes);
        Ok(())
    }
}

#[test]
fn sectors_larger_than_the_page_are_refused() {
    for sectors in 1..=5 {
        assert_eq!(Misstated::new(8, |_| PAGE).open(0, sectors + 1), Ok(()));
        for factor in [2, 4, 16] {
            let mut chip = Misstated::new(sectors * factor, move |_| factor * PAGE);
            chip.assert_refused(0, sectors * factor, Misfit::PageSize);
        }
    }
}

#[test]
fn probe_spares_a_program_that_shares_the_first_and_the_last_sector() {
    let mut chip = Misstated::new(16, |_| 4 * PAGE);
    chip.bytes[..PAGE].fill(0x42);
    chip.bytes[15 * PAGE..].fill(0x42);
    chip.assert_refused(1, 14, Misfit::PageSize);
    let program = chip.bytes.iter().filter(|byte| **byte == 0x42);
    assert_eq!(program.count(), 2 * PAGE);
}

#[test]
fn large_sector_away_from_the_middle_is_refused() {
    for large in [0, 1, 6, 7] {
        let size = move |at| PAGE << usize::from(at / (2 * PAGE) == large);
        Misstated::new(16, size).assert_refused(0, 16, Misfit::PageSize);
    }
}

#[test]
fn words_larger_than_the_driver_claims_are_refused() {
    for word_bytes in [16, 32] {
        let mut chip = Misstated::new(4, |_| PAGE);
        chip.word_bytes = word_bytes;
        chip.assert_refused(0, 4, Misfit::WriteSize);
    }
}

#[test]
fn range_that_wraps_around_the_chip_is_refused() {
    for pages in 9..=12 {
        Misstated::new(8, |_| PAGE).assert_refused(0, pages, Misfit::Range);
    }
}
