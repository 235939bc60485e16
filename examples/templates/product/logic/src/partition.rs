//! A range of a shared flash, with a rule for the words that a power cut has torn.

use core::cell::RefCell;
use core::ops::Range;

use embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashError, NorFlashErrorKind, ReadNorFlash, check_erase, check_read,
    check_write,
};

use crate::layout::WORD_BYTES;

pub(crate) const BLANK: [u8; WORD_BYTES] = [0xff; WORD_BYTES];
pub(crate) const ZEROS: [u8; WORD_BYTES] = [0; WORD_BYTES];

/// What a partition holds. All but `Data` must be read in whole words.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// An unreadable word is an error.
    Data,
    /// A slot that is being swapped. An unreadable word reads as blank: an interrupted download can
    /// leave one behind the image, and it must not stop the swap half way.
    Slot,
    /// A magic word, and then marks, each of which is blank or zeros. A mark is written after the
    /// step that it records, so a torn one reads as zeros. So does an unreadable magic word.
    Marks,
}

pub struct Partition<'a, F> {
    pub(crate) flash: &'a RefCell<F>,
    pub(crate) range: Range<u32>,
    pub(crate) content: Content,
    pub(crate) before_erase: fn(),
}

impl<'a, F> Partition<'a, F> {
    pub fn new(flash: &'a RefCell<F>, range: Range<u32>) -> Self {
        Self {
            flash,
            range,
            content: Content::Data,
            before_erase: || {},
        }
    }
}

impl<F> ErrorType for Partition<'_, F> {
    type Error = NorFlashErrorKind;
}

impl<F: NorFlash> ReadNorFlash for Partition<'_, F> {
    const READ_SIZE: usize = F::READ_SIZE;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), Self::Error> {
        check_read(self, offset, bytes.len())?;
        let mut flash = self.flash.borrow_mut();
        let start = self.range.start + offset;
        if self.content == Content::Data {
            return flash.read(start, bytes).map_err(|error| error.kind());
        }

        for (word, at) in bytes
            .chunks_mut(WORD_BYTES)
            .zip((start..).step_by(WORD_BYTES))
        {
            let is_unreadable = flash.read(at, word).is_err();
            let is_written_mark = at != self.range.start && *word != BLANK;
            if self.content == Content::Marks && (is_unreadable || is_written_mark) {
                word.fill(0);
            } else if is_unreadable {
                word.fill(0xff);
            }
        }
        Ok(())
    }

    fn capacity(&self) -> usize {
        self.range.len()
    }
}

impl<F: NorFlash> NorFlash for Partition<'_, F> {
    const WRITE_SIZE: usize = F::WRITE_SIZE;
    const ERASE_SIZE: usize = F::ERASE_SIZE;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Self::Error> {
        check_erase(self, from, to)?;
        (self.before_erase)();
        let start = self.range.start;
        let erased = self.flash.borrow_mut().erase(start + from, start + to);
        erased.map_err(|error| error.kind())
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), Self::Error> {
        check_write(self, offset, bytes.len())?;
        // Skipping the unused part of a slot shortens the swap.
        if self.content == Content::Slot && bytes.iter().all(|byte| *byte == 0xff) {
            return Ok(());
        }
        let written = self
            .flash
            .borrow_mut()
            .write(self.range.start + offset, bytes);
        written.map_err(|error| error.kind())
    }
}
