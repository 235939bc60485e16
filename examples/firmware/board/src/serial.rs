//! The board's serial line, with blocking reads.
//!
//! A read puts the CPU to sleep until a byte arrives. The interrupt has no handler and only wakes
//! the CPU. Interrupts are masked, so none is missed between checking the line and sleeping.
#![expect(unsafe_code, reason = "a device is registers at fixed addresses")]

#[cfg_attr(target_arch = "riscv32", path = "serial/ns16550.rs")]
#[cfg_attr(thumbv6m, path = "serial/nrf51.rs")]
#[cfg_attr(not(any(target_arch = "riscv32", thumbv6m)), path = "serial/cmsdk.rs")]
pub(crate) mod port;

#[cfg(target_arch = "arm")]
pub(crate) mod arm;

use core::convert::Infallible;

use embedded_io::{ErrorType, Read, Write};

/// The board's serial line. There is only one instance.
#[derive(Debug)]
pub struct Serial(());

impl Serial {
    /// Switches it on.
    pub fn start() -> Self {
        #[cfg(target_arch = "arm")]
        cortex_m::interrupt::disable();
        port::start();
        Serial(())
    }
}

impl ErrorType for Serial {
    type Error = Infallible;
}

impl Read for Serial {
    /// Sleeps until there is a byte.
    fn read(&mut self, bytes: &mut [u8]) -> Result<usize, Infallible> {
        let Some(first) = bytes.first_mut() else {
            return Ok(0);
        };
        *first = loop {
            match port::read() {
                Some(byte) => break byte,
                None => port::sleep(),
            }
        };
        Ok(1)
    }
}

impl Write for Serial {
    fn write(&mut self, bytes: &[u8]) -> Result<usize, Infallible> {
        bytes.iter().for_each(|byte| port::write(*byte));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> Result<(), Infallible> {
        Ok(())
    }
}

pub(crate) fn read(register: usize) -> u32 {
    // SAFETY: the addresses are those of registers.
    unsafe { (register as *const u32).read_volatile() }
}

pub(crate) fn write(register: usize, value: u32) {
    // SAFETY: the addresses are those of registers, and what is written there starts nothing but the line.
    unsafe { (register as *mut u32).write_volatile(value) }
}
