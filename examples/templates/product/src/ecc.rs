//! A flash driver that reports an uncorrectable ECC error instead of crashing.
//!
//! A power cut during a write or an erase can leave a word whose ECC does not match. Reading it
//! raises the NMI, so with embassy-stm32's driver alone the board would halt at every start. Here
//! `read` returns an error, which the journal takes for a torn write. The rules are those of the
//! reference manual RM0440, "Error code correction" and `FLASH_ECCR`, for dual-bank mode.

use core::sync::atomic::AtomicBool;
use core::sync::atomic::Ordering::SeqCst;

use cortex_m::asm;
use embassy_stm32::flash::{self, Blocking, Flash, MAX_ERASE_SIZE, WRITE_SIZE};
use embassy_stm32::{Peri, pac, peripherals};
use embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashError, NorFlashErrorKind, ReadNorFlash,
};

/// The bytes that one ECC code covers.
const WORD_BYTES: u32 = WRITE_SIZE as u32;

static IS_READING: AtomicBool = AtomicBool::new(false);
static HAS_FAILED: AtomicBool = AtomicBool::new(false);

/// It can interrupt a critical section, which is why it is `unsafe` and uses only atomics.
#[allow(unsafe_code)]
#[cortex_m_rt::exception]
unsafe fn NonMaskableInt() {
    if !(IS_READING.load(SeqCst) && pac::FLASH.eccr().read().eccd()) {
        // Not through defmt, whose logger this interrupt may have preempted.
        panic_probe::hard_fault();
    }
    HAS_FAILED.store(true, SeqCst);
    clear_ecc_flags();
}

/// Writing a set flag back clears it.
fn clear_ecc_flags() {
    pac::FLASH.eccr().modify(|_| {});
    asm::dsb();
}

/// Why an operation has failed.
#[derive(Debug)]
pub enum Error {
    Uncorrectable,
    Driver(flash::Error),
}

impl NorFlashError for Error {
    fn kind(&self) -> NorFlashErrorKind {
        match self {
            Self::Uncorrectable => NorFlashErrorKind::Other,
            Self::Driver(error) => error.kind(),
        }
    }
}

/// The chip's flash.
pub struct CheckedFlash {
    flash: Flash<'static, Blocking>,
    /// The word that failed last. While it is in the controller's buffer, it raises no second NMI.
    unreadable: Option<u32>,
}

impl CheckedFlash {
    /// Panics unless the option bit DBANK is set, as it is on a new chip.
    pub fn new(flash: Peri<'static, peripherals::FLASH>) -> Self {
        // A read from the data cache would not be checked either.
        pac::FLASH.acr().modify(|acr| acr.set_dcen(false));
        Self {
            flash: Flash::new_blocking(flash),
            unreadable: None,
        }
    }

    fn read_within_word(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), Error> {
        let word = Some(offset / WORD_BYTES);
        if self.unreadable == word {
            return Err(Error::Uncorrectable);
        }
        // A copy of a fixed length takes two loads instead of eight.
        let mut whole = [0; WRITE_SIZE];
        let skipped = offset % WORD_BYTES;
        // While the flag of a corrected error is set, no other error is reported.
        clear_ecc_flags();
        IS_READING.store(true, SeqCst);
        let result = self.flash.blocking_read(offset - skipped, &mut whole);
        // The NMI is taken before the flags are looked at.
        asm::dsb();
        asm::isb();
        IS_READING.store(false, SeqCst);
        if HAS_FAILED.swap(false, SeqCst) {
            self.unreadable = word;
            return Err(Error::Uncorrectable);
        }
        clear_ecc_flags();
        bytes.copy_from_slice(&whole[skipped as usize..][..bytes.len()]);
        result.map_err(Error::Driver)
    }
}

impl ErrorType for CheckedFlash {
    type Error = Error;
}

impl ReadNorFlash for CheckedFlash {
    const READ_SIZE: usize = 1;

    fn read(&mut self, mut offset: u32, mut bytes: &mut [u8]) -> Result<(), Error> {
        while !bytes.is_empty() {
            let len = bytes.len().min((WORD_BYTES - offset % WORD_BYTES) as usize);
            let (front, rest) = bytes.split_at_mut(len);
            self.read_within_word(offset, front)?;
            (offset, bytes) = (offset + len as u32, rest);
        }
        Ok(())
    }

    fn capacity(&self) -> usize {
        self.flash.capacity()
    }
}

impl NorFlash for CheckedFlash {
    const WRITE_SIZE: usize = WRITE_SIZE;
    const ERASE_SIZE: usize = MAX_ERASE_SIZE;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Error> {
        self.unreadable
            .take_if(|word| (from..to).contains(&(*word * WORD_BYTES)));
        self.flash.blocking_erase(from, to).map_err(Error::Driver)
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), Error> {
        (self.flash.blocking_write(offset, bytes)).map_err(Error::Driver)
    }
}
