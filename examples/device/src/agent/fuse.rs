//! A flash whose power fails at a chosen operation.

use embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashError, NorFlashErrorKind, ReadNorFlash,
};

/// A flash, and the number of operations left until its power fails.
#[derive(Debug)]
pub(super) struct Fused<F> {
    flash: F,
    left: Option<u32>,
}

/// The power has failed, or the underlying flash returned an error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Blown;

impl NorFlashError for Blown {
    fn kind(&self) -> NorFlashErrorKind {
        NorFlashErrorKind::Other
    }
}

impl<F> Fused<F> {
    pub(super) fn new(flash: F) -> Self {
        Fused { flash, left: None }
    }

    /// Schedules a power failure after this many operations.
    pub(super) fn blow_after(&mut self, operations: u32) {
        self.left = Some(operations);
    }

    /// Counts an operation, and returns whether the power fails during it. Later ones return an
    /// error.
    fn blows(&mut self) -> Result<bool, Blown> {
        let Some(left) = &mut self.left else {
            return Ok(false);
        };
        match left.checked_sub(1) {
            Some(rest) => {
                *left = rest;
                Ok(rest == 0)
            }
            None => Err(Blown),
        }
    }
}

impl<F> ErrorType for Fused<F> {
    type Error = Blown;
}

impl<F: ReadNorFlash> ReadNorFlash for Fused<F> {
    const READ_SIZE: usize = F::READ_SIZE;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), Blown> {
        self.flash.read(offset, bytes).map_err(|_| Blown)
    }

    fn capacity(&self) -> usize {
        self.flash.capacity()
    }
}

impl<F: NorFlash> NorFlash for Fused<F> {
    const WRITE_SIZE: usize = F::WRITE_SIZE;
    const ERASE_SIZE: usize = F::ERASE_SIZE;

    /// If the power fails during this write, only its first half is programmed.
    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), Blown> {
        let is_last = self.blows()?;
        let half = bytes.len() / 2 / F::WRITE_SIZE * F::WRITE_SIZE;
        let done = if is_last {
            bytes.get(..half)
        } else {
            Some(bytes)
        };
        let written = self.flash.write(offset, done.unwrap_or_default());
        written.ok().filter(|()| !is_last).ok_or(Blown)
    }

    /// Each page counts as one operation.
    fn erase(&mut self, from: u32, to: u32) -> Result<(), Blown> {
        for page in (from..to).step_by(F::ERASE_SIZE) {
            let is_last = self.blows()?;
            #[expect(
                clippy::cast_possible_truncation,
                reason = "flash addresses have 32 bits"
            )]
            let erased = self.flash.erase(page, page + F::ERASE_SIZE as u32);
            erased.ok().filter(|()| !is_last).ok_or(Blown)?;
        }
        Ok(())
    }
}
