//! embassy-boot's state, read only once in a run of the bootloader.
//!
//! embassy-boot reads all of its progress again before each page that it copies. A torn word that
//! read differently in one of those reads would make it skip or repeat a page.

use embedded_storage::nor_flash::{ErrorType, NorFlash, ReadNorFlash};

use crate::layout::SLOTS;

const BYTES_MAX: usize = (SLOTS.state.end - SLOTS.state.start) as usize;

/// Reads come from RAM. Writes and erases go to the flash too.
pub(crate) struct Cached<F> {
    flash: F,
    bytes: [u8; BYTES_MAX],
}

impl<F: NorFlash> Cached<F> {
    /// Call [`Self::load`] next. They are separate so that the buffer is not moved on the stack.
    pub(crate) fn new(flash: F) -> Self {
        Self {
            flash,
            bytes: [0; BYTES_MAX],
        }
    }

    pub(crate) fn load(&mut self) -> Result<(), F::Error> {
        let len = self.capacity();
        self.flash.read(0, &mut self.bytes[..len])
    }
}

impl<F: NorFlash> ErrorType for Cached<F> {
    type Error = F::Error;
}

impl<F: NorFlash> ReadNorFlash for Cached<F> {
    const READ_SIZE: usize = F::READ_SIZE;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), F::Error> {
        bytes.copy_from_slice(&self.bytes[offset as usize..][..bytes.len()]);
        Ok(())
    }

    fn capacity(&self) -> usize {
        self.flash.capacity()
    }
}

impl<F: NorFlash> NorFlash for Cached<F> {
    const WRITE_SIZE: usize = F::WRITE_SIZE;
    const ERASE_SIZE: usize = F::ERASE_SIZE;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), F::Error> {
        self.bytes[from as usize..to as usize].fill(0xff);
        self.flash.erase(from, to)
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), F::Error> {
        self.bytes[offset as usize..][..bytes.len()].copy_from_slice(bytes);
        self.flash.write(offset, bytes)
    }
}
