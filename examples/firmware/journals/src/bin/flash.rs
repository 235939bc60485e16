//! The baseline for the size comparison: only the flash driver.
#![no_std]
#![no_main]

use board::flash::Flash;
use embedded_storage::nor_flash::{NorFlash, ReadNorFlash};

#[board::entry]
fn main() -> ! {
    let mut word = [0; 4];
    let works = Flash::start().is_ok_and(|mut flash| {
        let erased = flash.erase(0, Flash::ERASE_SIZE as u32);
        erased.is_ok() && flash.write(0, b"kept").is_ok() && flash.read(0, &mut word).is_ok()
    });
    board::exit(works && word == *b"kept")
}
