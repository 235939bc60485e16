//! Emulated NOR flash in a file of the host, so that it outlives the emulator.
//!
//! A word is programmed once after its page was erased, and programming only clears bits. On the
//! MPS2 boards the file is memory-mapped; elsewhere it is accessed through semihosting.

#[cfg_attr(all(target_arch = "arm", not(thumbv6m)), path = "flash/memory.rs")]
#[cfg_attr(not(all(target_arch = "arm", not(thumbv6m))), path = "flash/file.rs")]
mod cells;

use embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash, check_erase, check_read, check_write,
};

use cells::Cells;

const WORD: usize = 4;
const PAGE: usize = 4096;
const PAGES: usize = 3;
/// Bytes that are programmed at a time.
const CHUNK: usize = 64;

/// The board's only flash.
#[derive(Debug)]
pub struct Flash(Cells);

impl Flash {
    /// Opens it.
    ///
    /// # Errors
    ///
    /// The debugger does not open the file.
    pub fn start() -> Result<Self, NorFlashErrorKind> {
        Cells::start().map(Flash)
    }

    /// Erases only the first half of each 128 bytes, as an erase that loses power might.
    ///
    /// # Errors
    ///
    /// The range is not whole pages of this flash.
    pub fn erase_partly(&mut self, from: u32, to: u32) -> Result<(), NorFlashErrorKind> {
        check_erase(self, from, to)?;
        let mut places = (from as usize..to as usize).step_by(2 * CHUNK);
        places.try_for_each(|place| self.0.write(place, &[0xff; CHUNK]))
    }
}

impl ErrorType for Flash {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for Flash {
    const READ_SIZE: usize = 1;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), NorFlashErrorKind> {
        check_read(self, offset, bytes.len())?;
        self.0.read(offset as usize, bytes)
    }

    fn capacity(&self) -> usize {
        PAGES * PAGE
    }
}

impl NorFlash for Flash {
    const WRITE_SIZE: usize = WORD;
    const ERASE_SIZE: usize = PAGE;

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), NorFlashErrorKind> {
        check_write(self, offset, bytes.len())?;
        for (place, bytes) in (offset as usize..).step_by(CHUNK).zip(bytes.chunks(CHUNK)) {
            let mut cells = [0; CHUNK];
            let cells = &mut cells[..bytes.len()];
            self.0.read(place, cells)?;
            cells
                .iter_mut()
                .zip(bytes)
                .for_each(|(cell, byte)| *cell &= byte);
            self.0.write(place, cells)?;
        }
        Ok(())
    }

    fn erase(&mut self, from: u32, to: u32) -> Result<(), NorFlashErrorKind> {
        check_erase(self, from, to)?;
        for place in (from as usize..to as usize).step_by(CHUNK) {
            self.0.write(place, &[0xff; CHUNK])?;
        }
        Ok(())
    }
}
