//! Puts a Cortex-M to sleep until an interrupt is pending.

use super::write;

const SET_ENABLE: usize = 0xe000_e100;
const CLEAR_PENDING: usize = 0xe000_e280;

/// The line wakes the processor from now on.
pub(crate) fn start(line: u32) {
    write(SET_ENABLE, 1 << line);
}

pub(crate) fn sleep(line: u32) {
    cortex_m::asm::wfi();
    forget(line);
}

/// What the line has asked for is done.
pub(crate) fn forget(line: u32) {
    write(CLEAR_PENDING, 1 << line);
}
