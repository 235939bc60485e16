//! An async driver for the board's flash that can lose power in the middle of an operation.
//!
//! A signal from the host almost never hits the microseconds of a write, so the driver stops itself.

use board::flash::Flash;
use embassy_futures::yield_now;
use embassy_sync::blocking_mutex::CriticalSectionMutex;
use embassy_time::Timer;
use raft_driver::flashlog::embedded_storage::nor_flash::{
    ErrorType, NorFlash as _, NorFlashErrorKind, ReadNorFlash as _,
};
use raft_driver::flashlog::embedded_storage_async::nor_flash::{NorFlash, ReadNorFlash};
use raft_driver::runner::{AsyncFlash, Storage};

/// Where the power fails.
#[derive(Clone, Copy)]
pub(crate) enum Cut {
    /// In the word that follows this number of complete ones.
    AfterWords(u8),
    InErase,
}

static CUT: CriticalSectionMutex<Option<Cut>> = CriticalSectionMutex::new(None);

pub(crate) fn plan(cut: Cut) {
    CUT.lock(|planned| *planned = Some(cut));
}

pub(crate) fn open() -> impl Storage {
    let flash = Flash::start().expect("the flash is memory");
    let range = 0..flash.capacity() as u32;
    AsyncFlash(Driver(flash), range)
}

fn lose_power() -> ! {
    board::println!("torn");
    board::exit(true)
}

struct Driver(Flash);

impl ErrorType for Driver {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for Driver {
    const READ_SIZE: usize = Flash::READ_SIZE;

    async fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), NorFlashErrorKind> {
        self.0.read(offset, bytes)
    }

    fn capacity(&self) -> usize {
        self.0.capacity()
    }
}

impl NorFlash for Driver {
    const WRITE_SIZE: usize = Flash::WRITE_SIZE;
    const ERASE_SIZE: usize = Flash::ERASE_SIZE;

    async fn erase(&mut self, from: u32, to: u32) -> Result<(), NorFlashErrorKind> {
        Timer::after_millis(20).await;
        if let Some(Cut::InErase) = CUT.lock(|planned| *planned) {
            self.0.erase_partly(from, to)?;
            lose_power();
        }
        self.0.erase(from, to)
    }

    async fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), NorFlashErrorKind> {
        yield_now().await;
        let places = (offset..).step_by(Self::WRITE_SIZE);
        for (place, word) in places.zip(bytes.chunks(Self::WRITE_SIZE)) {
            match CUT.lock(|planned| *planned) {
                Some(Cut::AfterWords(0)) => {
                    // Only every second bit is programmed.
                    let half: [u8; Self::WRITE_SIZE] = core::array::from_fn(|at| word[at] | 0xaa);
                    self.0.write(place, &half)?;
                    lose_power();
                }
                Some(Cut::AfterWords(left)) => plan(Cut::AfterWords(left - 1)),
                Some(Cut::InErase) | None => {}
            }
            self.0.write(place, word)?;
        }
        Ok(())
    }
}
