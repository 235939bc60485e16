//! The PSRAM of the MPS2 boards, which is backed by a file of the host.
#![expect(unsafe_code, reason = "memory that the linker does not know")]

use embedded_storage::nor_flash::NorFlashErrorKind;

const START: *mut u8 = 0x2100_0000 as *mut u8;

#[derive(Debug)]
pub(super) struct Cells;

impl Cells {
    pub(super) fn start() -> Result<Self, NorFlashErrorKind> {
        Ok(Cells)
    }

    pub(super) fn read(&self, place: usize, bytes: &mut [u8]) -> Result<(), NorFlashErrorKind> {
        for (place, byte) in (place..).zip(bytes) {
            // SAFETY: the caller has checked the place; the linker puts nothing there.
            *byte = unsafe { START.add(place).read_volatile() };
        }
        Ok(())
    }

    pub(super) fn write(&mut self, place: usize, bytes: &[u8]) -> Result<(), NorFlashErrorKind> {
        for (place, byte) in (place..).zip(bytes) {
            // SAFETY: as above.
            unsafe { START.add(place).write_volatile(*byte) };
        }
        Ok(())
    }
}
