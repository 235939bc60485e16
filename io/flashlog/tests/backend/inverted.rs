//! A flash whose erased cells read as zeros, as those of some microcontrollers do.

use embedded_storage::nor_flash::{ErrorType, NorFlash, ReadNorFlash};

pub(crate) struct Inverted<F>(pub(crate) F);

impl<F: ErrorType> ErrorType for Inverted<F> {
    type Error = F::Error;
}

impl<F: ReadNorFlash> ReadNorFlash for Inverted<F> {
    const READ_SIZE: usize = F::READ_SIZE;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), F::Error> {
        self.0.read(offset, bytes)?;
        bytes.iter_mut().for_each(|byte| *byte = !*byte);
        Ok(())
    }

    fn capacity(&self) -> usize {
        self.0.capacity()
    }
}

impl<F: NorFlash> NorFlash for Inverted<F> {
    const WRITE_SIZE: usize = F::WRITE_SIZE;
    const ERASE_SIZE: usize = F::ERASE_SIZE;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), F::Error> {
        self.0.erase(from, to)
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), F::Error> {
        let bytes: Vec<u8> = bytes.iter().map(|byte| !byte).collect();
        self.0.write(offset, &bytes)
    }
}
