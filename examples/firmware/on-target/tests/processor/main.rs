//! Tests that cannot run on a host: sleep, interrupts, resets and CPU faults.
//!
//! The board restarts for each test, so tests share only the flash. The serial line is a loopback.
#![no_std]
#![no_main]

mod controls;
mod faults;
mod flash;
mod interrupts;
#[cfg(mps2)]
mod line;
mod memory;
mod serial;
