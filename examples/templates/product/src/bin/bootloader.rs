//! Starts the watchdog, swaps or reverts the images if that is due, and starts the active one.
#![no_std]
#![no_main]
#![expect(unsafe_code)]

use core::cell::RefCell;

use cortex_m::peripheral::SCB;
use embassy_stm32::peripherals::FLASH;
use lamp::ecc::CheckedFlash;
use lamp::watchdog;
use lamp_logic::boot::Images;
use lamp_logic::layout::{FLASH_ADDRESS, SLOTS};

#[cortex_m_rt::entry]
fn main() -> ! {
    watchdog::start();
    // SAFETY: nothing else uses it. The HAL is not initialised, so that the image finds the clocks
    // and the interrupts as a reset leaves them.
    let flash = RefCell::new(CheckedFlash::new(unsafe { FLASH::steal() }));
    let images = Images::new(&flash, SLOTS, watchdog::feed);
    // After a panic, the watchdog starts another attempt.
    defmt::assert!(images.prepare().is_ok(), "the flash has failed");
    defmt::assert!(images.active().is_some(), "flash the program `lamp` too");
    watchdog::feed();

    let vectors = FLASH_ADDRESS + SLOTS.active.start;
    // SAFETY: an image starts with its vector table, and no interrupt is enabled.
    unsafe {
        (*SCB::PTR).vtor.write(vectors);
        cortex_m::asm::bootload(vectors as *const u32)
    }
}
